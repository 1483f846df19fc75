import { styleText } from 'node:util';
import type { Check } from './protocol.js';

/** Where a scenario says what happens: the terminal or the page. */
export interface ScenarioReport {
  scenario(title: string, explanation: string): void;
  /** The times of further events count from now. */
  startTimeline(): void;
  event(source: string, message: string, token?: number): void;
  /** The outcome in one sentence. */
  summary(text: string): void;
}

type Style = 'bold' | 'dim' | 'red' | 'green' | (typeof COLORS)[number];

const COLORS = ['cyan', 'magenta', 'yellow'] as const;
const TIME_WIDTH = 12;
const NAME_WIDTH = 6;
const MESSAGE_WIDTH = 58;

/** Prints what happens, and the results. */
export class Report implements ScenarioReport {
  private readonly colors = new Map<string, Style>();
  private scenarios = 0;
  private showsLogs = true;
  private timelineStart: number | undefined;

  scenario(title: string, explanation: string): void {
    this.heading(`Scenario ${++this.scenarios}. ${title}`, explanation);
  }

  heading(title: string, explanation?: string): void {
    this.timelineStart = undefined;
    this.showsLogs = true;
    console.log(`\n${style('bold', title)}`);
    if (explanation) console.log(style('dim', explanation));
  }

  note(text: string): void {
    console.log(text);
  }

  summary(text: string): void {
    console.log(style('bold', text));
  }

  /** Until the next heading, prints seconds instead of the time of day, and hides the logs of the instances. */
  startTimeline(): void {
    this.timelineStart = performance.now();
    this.showsLogs = false;
  }

  /** Prints a log message of an instance. */
  log(instance: string, message: string): void {
    if (this.showsLogs) this.event(instance, message);
  }

  event(source: string, message: string, token?: number): void {
    const columns = [
      this.time(),
      style(this.colorOf(source), source.padEnd(NAME_WIDTH)),
      message.padEnd(MESSAGE_WIDTH),
      token === undefined ? '' : `token ${token}`,
    ];
    console.log(columns.join('  ').trimEnd());
  }

  results(checks: readonly Check[]): void {
    const width = (column: 'name' | 'result'): number => Math.max(...checks.map((check) => check[column].length));
    this.heading('Results');
    for (const { name, result, passed } of checks) {
      const verdict = passed ? style('green', 'ok') : style('red', 'FAILED');
      console.log(`${name.padEnd(width('name'))}  ${result.padEnd(width('result'))}  ${verdict}`);
    }
  }

  /** Prints what to try, and hides further logs so that it stays on the screen. */
  nextSteps(pageUrl: string, shopUrl: string): void {
    this.heading('Try it yourself');
    this.showsLogs = false;
    console.log(`Open the demo:  ${pageUrl}`);
    // The command has no quotes, because shells differ in them. In Windows PowerShell, `curl` is another program.
    const curl = process.platform === 'win32' ? 'curl.exe' : 'curl';
    console.log(`Buy a ticket:   ${curl} ${shopUrl}/tickets/1/purchase -d buyer=me`);
    console.log('Press Ctrl-C to stop.');
  }

  private time(): string {
    if (this.timelineStart === undefined) return new Date().toISOString().slice(11, 23);
    return `${((performance.now() - this.timelineStart) / 1000).toFixed(1)} s`.padStart(TIME_WIDTH);
  }

  private colorOf(source: string): Style {
    const color = this.colors.get(source) ?? COLORS[this.colors.size % COLORS.length] ?? 'cyan';
    this.colors.set(source, color);
    return color;
  }
}

function style(format: Style, text: string): string {
  return process.stdout.isTTY ? styleText(format, text) : text;
}
