import type { BrowserContextOptions } from 'playwright-core';
import { TestBrowser } from '../../support/servers/browser.js';
import { RedisServer, stopAll } from '../../support/servers/redis-server.js';
import { DashboardPage } from './dashboard-page.js';
import { PodProcess } from './pod-process.js';

/** A Redis node, pods that use it, and a browser with the dashboard of the first pod. */
export class Stage {
  private constructor(
    readonly redis: RedisServer,
    private readonly browser: TestBrowser,
    readonly pods: readonly PodProcess[],
  ) {}

  static async start(...names: readonly [string, ...string[]]): Promise<Stage> {
    const redis = await RedisServer.start();
    const [browser, ...pods] = await Promise.all([
      TestBrowser.start(),
      ...names.map((name) => PodProcess.start(name, [redis.url])),
    ]);
    return new Stage(redis, browser, pods);
  }

  async stop(): Promise<void> {
    await Promise.all([this.browser.stop(), ...this.pods.map((pod) => pod.process.kill())]);
    await stopAll(this.redis);
  }

  open(options?: BrowserContextOptions, pod = this.pods[0]!): Promise<DashboardPage> {
    return DashboardPage.open(this.browser, pod.url, options);
  }
}
