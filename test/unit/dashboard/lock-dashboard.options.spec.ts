import { describe, expect, it } from '@jest/globals';
import type { CanActivate } from '@nestjs/common';
import { LockOptionsError } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { toDashboardSettings } from '../../../lib/dashboard/lock-dashboard.options.js';

class AdminGuard implements CanActivate {
  canActivate(): boolean {
    return true;
  }
}

describe('toDashboardSettings', () => {
  it('requires guards or allowUnguarded: true', () => {
    for (const options of [{}, { guards: [] }, { allowUnguarded: false }]) {
      expect(() => LockDashboardModule.forRoot(options)).toThrow(LockOptionsError);
      expect(() => LockDashboardModule.forRoot(options)).toThrow(/guards: \[AdminGuard\].*allowUnguarded: true/);
    }
    expect(() => LockDashboardModule.forRoot({ guards: [AdminGuard] })).not.toThrow();
    expect(() => LockDashboardModule.forRoot({ guards: [new AdminGuard()] })).not.toThrow();
    expect(() => LockDashboardModule.forRoot({ allowUnguarded: true })).not.toThrow();
  });

  it('requires guards for release: true, even with allowUnguarded: true', () => {
    const releasing = { allowUnguarded: true, release: true };
    expect(() => LockDashboardModule.forRoot(releasing)).toThrow(/release true: .*guards: \[AdminGuard\]/);
    expect(() => LockDashboardModule.forRoot({ ...releasing, guards: [AdminGuard] })).not.toThrow();
  });

  it('allows all host names with guards, and none without guards', () => {
    expect(toDashboardSettings({ guards: [AdminGuard] }).hosts).toBeUndefined();
    expect(toDashboardSettings({ allowUnguarded: true }).hosts).toEqual([]);
    expect(toDashboardSettings({ guards: [AdminGuard], hosts: ['Locks.internal'] }).hosts).toEqual(['locks.internal']);
  });

  it('uses the path /locks and disables releases by default', () => {
    expect(toDashboardSettings({ guards: [AdminGuard] })).toMatchObject({ path: 'locks', release: false });
  });

  it.each([
    ['/locks', 'locks'],
    ['locks/', 'locks'],
    ['/admin/v1.2/locks', 'admin/v1.2/locks'],
  ])('accepts the path %s', (path, trimmed) => {
    expect(toDashboardSettings({ path, allowUnguarded: true }).path).toBe(trimmed);
  });

  it.each([
    ['path', { path: '' }],
    ['path', { path: '/' }],
    ['path', { path: '/:tenant/locks' }],
    ['path', { path: '/locks*' }],
    ['path', { path: '/a b' }],
    ['path', { path: '//locks' }],
    ['path', { path: 5 }],
    ['guards', { guards: AdminGuard }],
    ['guards', { guards: ['admin'] }],
    ['guards', { guards: [undefined] }],
    ['allowUnguarded', { allowUnguarded: 'yes' }],
    ['release', { release: 1 }],
    ['hosts', { hosts: 'locks.internal' }],
    ['hosts', { hosts: ['locks.internal:3000'] }],
    ['hosts', { hosts: ['https://locks.internal'] }],
    ['hosts', { hosts: ['*.internal'] }],
    ['hosts', { hosts: [undefined] }],
    ['imports', { imports: AdminGuard }],
    ['manager name', { manager: ' ' }],
    ['dashboard option', { guard: AdminGuard }],
  ])('refuses an invalid %s: %j', (option, options) => {
    const attempt = (): unknown => LockDashboardModule.forRoot({ allowUnguarded: true, ...options } as never);
    expect(attempt).toThrow(LockOptionsError);
    expect(attempt).toThrow(expect.objectContaining({ option }));
  });

  it('refuses options that are not an object', () => {
    expect(() => LockDashboardModule.forRoot(undefined as never)).toThrow(/dashboard options/);
  });
});
