import { createRequire } from 'node:module';

// The tracer reads these when it loads. It then talks only to the collector of the test.
Object.assign(process.env, {
  DD_TRACE_AGENT_URL: JSON.parse(process.env['SETTINGS']!).collectorUrl,
  DD_INSTRUMENTATION_TELEMETRY_ENABLED: 'false',
  DD_REMOTE_CONFIGURATION_ENABLED: 'false',
  DD_CRASHTRACKING_ENABLED: 'false',
  DD_RUNTIME_METRICS_ENABLED: 'false',
  DD_FEATURE_FLAGS_ENABLED: 'false',
  DD_TRACE_GIT_METADATA_ENABLED: 'false',
  DD_TRACE_STARTUP_LOGS: 'false',
});
const require = createRequire(import.meta.url);
require('dd-trace').init({ service: 'shop', flushInterval: 100 });
require('dd-trace/register.js');
