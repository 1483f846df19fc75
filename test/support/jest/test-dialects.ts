// Tests that run with Jest and Vitest use only what both have, under different names.

export const toJest = (text: string): string =>
  text.replace("from 'vitest'", "from '@jest/globals'").replace(/\bvi\b/g, 'jest');

const FAKEABLE = ['Date', 'performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'setImmediate'];

export const toVitest = (text: string): string =>
  text
    .replace("from '@jest/globals'", "from 'vitest'")
    .replace(/\bjest\b/g, 'vi')
    .replace(
      /doNotFake: \[[^\]]*\]/g,
      (real) => `toFake: ${JSON.stringify(FAKEABLE.filter((name) => !real.includes(name)))}`,
    );
