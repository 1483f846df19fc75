import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/shared-locks.md');

interface CatalogService {
  exportPrices(send: (name: string, price: number) => Promise<void>): Promise<void>;
  importPrices(prices: { book: number; pen: number }): Promise<void>;
}

describe('The page on readers and writers', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('shows methods that read together, and one that changes their data alone', async () => {
    const { CatalogService } = await snippets
      .claim('class CatalogService')
      .load<{ CatalogService: Type<CatalogService> }>();
    const module = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      providers: [CatalogService],
    }).compile();
    await module.init();
    const service: CatalogService = module.get(CatalogService);
    const sent: string[] = [];
    let onAllReading: () => void = () => undefined;
    const allReading = new Promise<void>((resolve) => (onAllReading = resolve));
    const send = async (name: string, price: number): Promise<void> => {
      if (sent.push(`${name} ${price}`) === 3) onAllReading();
      await allReading;
    };
    const exports = [1, 2, 3].map(() => service.exportPrices(send));
    await Promise.all([...exports, service.importPrices({ book: 25, pen: 3 })]);
    expect(sent.sort()).toEqual(['book 20', 'book 20', 'book 20', 'pen 2', 'pen 2', 'pen 2']);
    await service.exportPrices(send);
    expect(sent).toContain('book 25');
    await module.close();
  });

  it('has a test for each example', () => {
    expect(snippets.claims.every((count) => count > 0)).toBe(true);
  });
});
