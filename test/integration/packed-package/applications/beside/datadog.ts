import tracer from 'dd-trace';
import { serve } from './shop.js';

await serve({ record: (name, work) => tracer.trace('work', { resource: name }, work) });
