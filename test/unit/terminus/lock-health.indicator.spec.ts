import { afterEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, Inject, Module, type INestApplication } from '@nestjs/common';
import { HealthCheck, HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockHealthIndicator, type LockHealthResult } from 'nestjs-fenced-lock/terminus';
import type { StoreHealth } from '../../../lib/stores/lock-store.js';
import { eventually } from '../../support/eventually.js';
import { withMethods } from '../../support/locks/manual-locks.js';
import { historyOf } from '../../support/locks/job-history.js';

/** What a health check may return in terminus 11, which has no status `degraded`. */
type ResultOfTerminus11 = Record<string, { status: 'up' | 'down' } & Record<string, any>>;

@Controller('health')
class HealthController {
  constructor(
    @Inject(HealthCheckService) private readonly health: HealthCheckService,
    @Inject(LockHealthIndicator) private readonly locks: LockHealthIndicator,
  ) {}

  @Get()
  @HealthCheck()
  check() {
    return this.health.check([
      () => this.locks.isHealthy('locks'),
      () => this.locks.isHealthy('billing', { manager: 'billing' }),
    ]);
  }
}

@Module({
  imports: [TerminusModule.forRoot({ logger: false })],
  controllers: [HealthController],
  providers: [LockHealthIndicator],
})
class HealthModule {}

let app: INestApplication | undefined;
afterEach(async () => {
  await app?.close();
  app = undefined;
});

async function ask(
  health: StoreHealth,
  prepare?: (locks: LockManager) => Promise<void>,
): Promise<{ status: number; body: Record<string, any> }> {
  const store = withMethods(new MemoryStore(), { checkHealth: () => Promise.resolve(health) });
  const testing = await Test.createTestingModule({
    imports: [
      DistributedLockModule.forRoot({ store }),
      DistributedLockModule.forRoot({ store: new MemoryStore(), name: 'billing' }),
      HealthModule,
    ],
  }).compile();
  app = testing.createNestApplication();
  await app.listen(0, '127.0.0.1');
  await using _ = await app.get(LockManager).acquire('customer:acme');
  await prepare?.(app.get(LockManager));
  const answer = await fetch(`${await app.getUrl()}/health`);
  return { status: answer.status, body: (await answer.json()) as Record<string, any> };
}

/** The type check fails if the types of terminus 11 don't accept the result. */
export const forTerminus11 = (result: LockHealthResult): ResultOfTerminus11 => result;

describe('LockHealthIndicator', () => {
  it('is up, with the state of the nodes and without keys', async () => {
    const { status, body } = await ask({ status: 'up', nodes: [{ node: 'a:6379', state: 'up', latencyMs: 0.5 }] });
    expect(status).toBe(200);
    expect(body).toMatchObject({
      status: 'ok',
      info: {
        locks: { status: 'up', nodes: [{ node: 'a:6379', state: 'up', latencyMs: 0.5 }], held: 1, lateRenewals: 0 },
        billing: { status: 'up', nodes: [], held: 0 },
      },
    });
    expect(JSON.stringify(body)).not.toContain('acme');
  });

  it('does not fail the check while the store is degraded', async () => {
    const { status, body } = await ask({ status: 'degraded', nodes: [], failoverState: 'POSTGRES' });
    expect(status).toBe(200);
    expect(body['status']).toBe('degraded');
    expect(body['details']['locks']).toMatchObject({ status: 'degraded', failoverState: 'POSTGRES' });
  });

  it('names overdue jobs, and does not fail the check because of them', async () => {
    const { status, body } = await ask({ status: 'up', nodes: [] }, async (locks) => {
      void historyOf(locks).record('Jobs.report', 'scheduled', {
        at: 0,
        schedule: '* * * * *',
        overdueAt: 1,
      });
      await eventually(async () => expect(await locks.jobs()).toHaveLength(1));
    });
    expect(status).toBe(200);
    expect(body['details']['locks']).toMatchObject({ status: 'degraded', overdueJobs: ['Jobs.report'] });
  });

  it('fails the check when no locks can be acquired', async () => {
    const { status, body } = await ask({
      status: 'down',
      nodes: [{ node: 'a:6379', state: 'down', reason: 'refused' }],
    });
    expect(status).toBe(503);
    expect(body['error']['locks']).toMatchObject({ status: 'down', nodes: [{ reason: 'refused' }] });
  });
});
