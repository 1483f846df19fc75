import type { ComponentChildren } from 'preact';
import './bar-chart.css';

const BAR_HEIGHT = 120;
/** Space for texts above and below the bars. */
const TOP = 18;
const BOTTOM = 20;
/** The share of its column that a bar fills. */
const BAR_SHARE = 0.9;

export const AXIS_Y = TOP + BAR_HEIGHT + 15;

/** A part of a bar, from bottom to top. */
export interface BarPart {
  /** The CSS class. */
  readonly kind: string;
  readonly value: number;
}

export interface Bar {
  /** Shown while the mouse is over the bar. */
  readonly title: string;
  readonly parts: readonly BarPart[];
}

export interface BarChartProps {
  /** The content of the chart, for screen readers. */
  readonly label: string;
  readonly bars: readonly Bar[];
  /** More SVG elements, such as the texts of an axis. */
  readonly children?: ComponentChildren;
}

const sumOf = ({ parts }: Bar): number => parts.reduce((sum, { value }) => sum + value, 0);

/** The value of the highest bar. */
export function highestValue(bars: readonly Bar[]): number {
  return Math.max(1, ...bars.map(sumOf));
}

/** Stacked vertical bars. Widths are in percent, because a `viewBox` would shrink the texts on a narrow screen. */
export function BarChart({ label, bars, children }: BarChartProps) {
  const width = 100 / bars.length;
  const scale = BAR_HEIGHT / highestValue(bars);
  const bottom = TOP + BAR_HEIGHT;
  return (
    <svg height={bottom + BOTTOM} role="img" aria-label={label} class="chart">
      {bars.map((bar, index) => {
        const x = `${index * width}%`;
        let top = bottom;
        return (
          <g key={index}>
            <title>{bar.title}</title>
            {/* Without it, the title would only appear over the parts. */}
            <rect class="ground" x={x} y={TOP} width={`${width}%`} height={BAR_HEIGHT} />
            {bar.parts.map(({ kind, value }) => {
              // A small value stays visible.
              const height = value === 0 ? 0 : Math.max(1, value * scale);
              top -= height;
              return <rect key={kind} class={kind} x={x} y={top} width={`${width * BAR_SHARE}%`} height={height} />;
            })}
          </g>
        );
      })}
      {children}
    </svg>
  );
}

/** Returns `950`, `12k` or `1.3M`. */
export function formatShort(count: number): string {
  if (count < 10_000) return String(count);
  return count < 1_000_000 ? `${Math.round(count / 1000)}k` : `${(count / 1_000_000).toFixed(1)}M`;
}
