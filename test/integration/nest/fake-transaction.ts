/** Looks like an open `QueryRunner` of TypeORM. The tests in `integration/libraries` have the real libraries. */
export class FakeTransaction {
  readonly dataSource = { driver: { options: { type: 'postgres' } } };
  isTransactionActive = true;

  startTransaction(): void {}

  dropForeignKeys(): void {}

  async query(_sql: string): Promise<void> {}

  commit(): Promise<void> {
    return this.#end('COMMIT');
  }

  rollBack(): Promise<void> {
    return this.#end('ROLLBACK');
  }

  async #end(sql: string): Promise<void> {
    await this.query(sql);
    this.isTransactionActive = false;
  }
}
