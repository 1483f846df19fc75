import { KubernetesServer } from '../../../support/servers/kubernetes-server.js';
import { fromServerTime, toDumpTime, toServerTime } from '../clock.js';
import { mapValues, type Entry } from '../dump-file.js';
import type { ServerData } from './server-data.js';

const LEASES = '/apis/coordination.k8s.io/v1/namespaces/shop/leases';
const EXPIRES_AT = 'nestjs-fenced-lock/expires-at';
const VALUE = 'nestjs-fenced-lock/value';

/** Converts the annotations that have times on the clock of the server. */
function convertTimes(name: string, annotations: Entry, convert: (time: any) => unknown): Entry {
  return mapValues(annotations, (value, annotation) => {
    if (annotation === EXPIRES_AT) return String(convert(Number(value) || value));
    const hasMarks = annotation === VALUE && name.startsWith('marks-');
    return hasMarks ? JSON.stringify(mapValues(JSON.parse(value), convert)) : value;
  });
}

/** The package writes the time of this process, and `load` that of the server, which is decades earlier. */
function toRenewTime(stored: string): string {
  const time = Date.parse(stored);
  return new Date(time).getUTCFullYear() === new Date().getUTCFullYear() ? toDumpTime(time) : fromServerTime(time);
}

export class KubernetesData implements ServerData {
  private constructor(readonly server: KubernetesServer) {}

  static async start(): Promise<KubernetesData> {
    return new KubernetesData(await KubernetesServer.start());
  }

  async save(): Promise<Entry[]> {
    return (await this.server.objects()).map(({ metadata: { name, labels, annotations = {} }, spec }) => ({
      kubernetes: name,
      labels,
      annotations: convertTimes(name, annotations, fromServerTime),
      spec: spec.renewTime ? { ...spec, renewTime: toRenewTime(spec.renewTime) } : undefined,
    }));
  }

  async load(entries: readonly Entry[]): Promise<void> {
    await this.server.admin('DELETE', LEASES);
    await Promise.all(entries.map((entry) => this.#create(entry)));
  }

  async #create({ kubernetes: name, labels, annotations, spec }: Entry): Promise<void> {
    const metadata = { name, labels, annotations: convertTimes(name, annotations, toServerTime) };
    if (!spec) return this.server.admin('POST', LEASES, { metadata });
    const time = toDumpTime(toServerTime(spec.renewTime));
    const renewTime = time.replace('Z', '.000000Z');
    const lease = await this.server.admin('POST', LEASES, { metadata, spec: { ...spec, renewTime } });
    // Otherwise the creation would count as a renewal.
    for (const fields of lease.metadata.managedFields) Object.assign(fields, { manager: 'application', time });
    // The server ignores an update that changes nothing else.
    lease.metadata.generateName = 'loaded';
    await this.server.admin('PUT', `${LEASES}/${name}`, lease);
  }

  stop(): Promise<void> {
    return this.server.stop();
  }
}
