import { post, type Scenario } from './scenario.js';

const OLD_RATE = 1.1;
const NEW_RATE = 1.2;

/**
 * An instance freezes in the middle of its work, another one takes over, and the first one continues when it wakes up.
 */
export const frozenInstance =
  (path = '/rates/USD'): Scenario =>
  async ({ instances, database, bank, report }) => {
    report.scenario(
      'A frozen instance',
      'It freezes until its lock has expired, and another instance takes over. Its late write has an old token and is refused.',
    );
    report.startTimeline();
    const [first, second] = instances;

    let respond = (): void => undefined;
    const isWorking = new Promise<number | undefined>((resolve) => {
      bank.on('exchange rate', ({ token }) => {
        resolve(token);
        return new Promise<number>((resolveRate) => (respond = () => resolveRate(OLD_RATE)));
      });
    });
    const firstReply = post(first, path);
    const hasFailed = firstReply.then(({ status, message }): never => {
      throw new Error(`${first.name} did not start its work: ${status} ${message}`);
    });
    const oldToken = await Promise.race([isWorking, hasFailed]);
    report.event(first.name, `gets the lock, and reads the rate ${OLD_RATE}`, oldToken);
    report.event(first.name, first.freeze());

    bank.on('exchange rate', async ({ token }) => {
      report.event(second.name, `gets the lock, and writes the new rate, ${NEW_RATE}`, token);
      return NEW_RATE;
    });
    report.event(second.name, `waits until the lock of ${first.name} expires`);
    const secondReply = await post(second, path).finally(() => {
      report.event(first.name, `wakes up and writes the old rate, ${OLD_RATE}`, oldToken);
      first.resume();
      respond();
    });
    const { status, message } = await firstReply;

    const { rows } = await database.query<{ rate: number }>("SELECT rate FROM rates WHERE currency = 'USD'");
    const rate = rows[0]?.rate;
    const isReportedTooLate = status === 500 && rate === OLD_RATE;
    const details = isReportedTooLate ? 'its lock is lost, but the old rate is already saved' : message;
    report.event(first.name, `${status}: ${details || 'done'}`);
    report.summary(
      rate === NEW_RATE ? `Late write refused: the rate stays ${rate}` : `New rate overwritten: it is ${rate} again`,
    );
    return [
      {
        name: 'work taken over',
        result: `${second.name} responded with ${secondReply.status}`,
        passed: secondReply.status === 201,
      },
      {
        name: 'late write of the frozen instance',
        result: `${first.name} responded with ${status}, and the rate is ${rate}`,
        passed: status !== 201 && rate === NEW_RATE,
      },
    ];
  };
