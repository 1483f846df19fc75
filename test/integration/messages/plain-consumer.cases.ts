import { expect, it } from '@jest/globals';
import { connect } from 'amqplib';
import { randomUUID } from 'node:crypto';
import { startTypeScript } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const ORDERS = 60;

/** This test shares the broker of another file, because its start takes long. */
export function describePlainConsumer(url: () => string): void {
  it('A consumer of plain `amqplib` that acknowledges after an error loses no message in deploys', async () => {
    const [connection, queue] = [await connect(url()), randomUUID()];
    onTestFinished(() => connection.close());
    const channel = await connection.createChannel();
    await channel.assertQueue(queue);
    const start = async () => {
      const consumer = await startTypeScript('test/integration/messages/plain-consumer.ts', [url(), queue]);
      onTestFinished(() => consumer.kill());
      return consumer;
    };

    let output = '';
    for (const firstId of [0, ORDERS / 2]) {
      for (let id = firstId; id < firstId + ORDERS / 2; id++) channel.sendToQueue(queue, Buffer.from(String(id)));
      const consumer = await start();
      await consumer.waitForOutput('billed');
      await consumer.stop('SIGTERM', 60_000);
      output += consumer.output;
    }
    expect(output.replace(/billed \d+\n/g, '')).toBe('');
    const last = await start();
    await eventually(() => expect(new Set((output + last.output).match(/billed \d+/g)).size).toBe(ORDERS));
  });
}
