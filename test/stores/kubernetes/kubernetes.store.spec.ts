import { afterAll, afterEach, beforeAll, beforeEach, describe, it } from '@jest/globals';
import { checkContract } from '../../support/locks/contract-at-once.js';
import { START_LIMIT_MS } from '../../support/servers/kubernetes-server.js';
import { accessCases } from './access.cases.js';
import { expiryCases } from './expiry.cases.js';
import { KubernetesLab } from './kubernetes-lab.js';
import { leaseClientCases } from './lease-client.cases.js';
import { lossCases } from './loss.cases.js';
import { objectsCases } from './objects.cases.js';
import { protocolCases } from './protocol.cases.js';
import { recordsCases } from './records.cases.js';
import { requestsCases } from './requests.cases.js';

// The API server takes long to start, so all cases share one.
describe('KubernetesStore', () => {
  const lab = new KubernetesLab();
  beforeAll(() => lab.start(), START_LIMIT_MS);
  beforeEach(() => lab.beginTest());
  afterEach(() => lab.endTest());
  afterAll(() => lab.stop());

  it('fulfils the store contract', () => checkContract(() => lab.open(lab.server.options)), START_LIMIT_MS);
  describe('with its objects', () => objectsCases(lab));
  describe('at startup and in health checks', () => accessCases(lab));
  describe('in a new process', () => expiryCases(lab));
  describe('with marks and logs', () => recordsCases(lab));
  describe('has a protocol version that', () => protocolCases(lab));
  describe('if an answer arrives after those to later requests,', () => leaseClientCases(lab));
  describe('sends requests that', () => requestsCases(lab));
  describe('has locks that', () => lossCases(lab));
});
