import { render } from 'preact';
import '../../../lib/dashboard/page/theme.css';
import '../../../lib/dashboard/page/page-header.css';
import './demo.css';
import { App } from './app.js';

render(<App />, document.getElementById('demo')!);
