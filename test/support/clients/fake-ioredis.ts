import { jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import type { RedisStatus } from 'ioredis';
import type { RedisClient } from '../../../lib/stores/redis/redis-client.js';

/** The connection of an ioredis client, without commands. As there, a status changes at once, and its event follows in the next tick. */
export class FakeIoredis extends EventEmitter {
  status: string = 'ready';
  /** With a path, nothing opens a socket to ask why a connection was closed. */
  options: object = { path: 'unused' };
  readonly stream = new EventEmitter();
  readonly copies: FakeIoredis[] = [];

  readonly connect = jest.fn(() => this.become('connecting'));
  readonly quit = jest.fn(async () => this.#closeSocket('end'));
  readonly disconnect = jest.fn((reconnects?: boolean) => this.#closeSocket(reconnects ? 'reconnecting' : 'end'));

  duplicate(): FakeIoredis {
    const copy = fakeIoredis({ status: 'connecting' });
    this.copies.push(copy);
    return copy;
  }

  /** Resolves when the event has been emitted. */
  become(status: RedisStatus): Promise<void> {
    this.status = status;
    process.nextTick(() => this.emit(status));
    return new Promise((resolve) => process.nextTick(resolve));
  }

  /** The listeners of `close` already see the next status. */
  loseConnection(next: 'reconnecting' | 'end' = 'reconnecting'): Promise<void> {
    void this.become('close');
    return this.become(next);
  }

  async reconnect(): Promise<void> {
    await this.loseConnection();
    await this.become('ready');
  }

  /** The status stays the same until the socket has closed. */
  #closeSocket(next: 'reconnecting' | 'end'): void {
    process.nextTick(() => {
      if (this.status === 'end' || this.status === next) return;
      void (this.status === 'reconnecting' ? this.become(next) : this.loseConnection(next));
    });
  }
}

/** Returns a connected client with the commands and other members that a test needs. */
export function fakeIoredis<Members extends object>(members?: Members): Members & FakeIoredis & RedisClient {
  return Object.assign(new FakeIoredis(), members) as Members & FakeIoredis & RedisClient;
}
