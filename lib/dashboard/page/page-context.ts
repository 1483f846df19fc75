import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { DashboardState } from './dashboard-state.js';

/** What all parts of the page show, and for which moment. */
export interface Page {
  readonly state: DashboardState;
  readonly now: number;
  /** When the locks were last read. */
  readonly seenAt: number;
  /** The page has no connection to its server. */
  readonly isOutdated: boolean;
  /** The page has no connection, or the server can't read the locks. */
  readonly hasOutdatedLocks: boolean;
  /** The moment for which the locks are shown: `now`, or `seenAt` if they are outdated. */
  readonly locksTime: number;
}

export const PageContext = createContext<Page | undefined>(undefined);

export function usePage(): Page {
  return useContext(PageContext)!;
}
