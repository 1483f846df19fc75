import { MemoryStore, type AcquireResult } from 'nestjs-fenced-lock';

/** Grants every lock to everyone, always with the same token. */
export class BrokenStore extends MemoryStore {
  override async acquire(): Promise<AcquireResult> {
    return { acquired: true, fencingToken: 1 };
  }

  override async renew(): Promise<boolean> {
    return true;
  }

  override async release(): Promise<boolean> {
    return true;
  }

  override async markDone(): Promise<boolean> {
    return true;
  }

  override async raiseFence(): Promise<boolean> {
    return true;
  }
}
