import * as Sentry from '@sentry/nestjs';

const { collectorUrl } = JSON.parse(process.env['SETTINGS']!);

Sentry.init({
  dsn: `${collectorUrl.replace('//', '//key@')}/1`,
  tracesSampleRate: 1,
  sendClientReports: false,
  spotlight: false,
  integrations: [Sentry.nodeContextIntegration({ cloudResource: false })],
});
// The default interval of several seconds would slow the tests down.
setInterval(() => void Sentry.flush(), 100).unref();
