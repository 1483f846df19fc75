import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { defineStoreContract } from '../../../lib/testing/index.js';
import { KubernetesLab } from './kubernetes-lab.js';

describe('KubernetesStore', () => {
  let lab: KubernetesLab | undefined;
  beforeAll(async () => void (lab = await KubernetesLab.start()));
  afterAll(async () => {
    await lab?.endTest();
    await lab?.stop();
  });

  defineStoreContract({ test: it.concurrent, createStore: () => lab!.open() });
});
