import { describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { dashboardPage, pageHeaders } from '../../../lib/dashboard/page.js';
import { pageScript } from '../../../lib/dashboard/page-bundle.js';

const page = dashboardPage('4711');
const policy = pageHeaders('4711')['Content-Security-Policy']!.split('; ');
const sources = join(import.meta.dirname, '../../../lib/dashboard/page');

describe('The page', () => {
  it('allows only its own script and style, no other requests, and no embedding', () => {
    // `default-src` covers all requests without a directive of their own, but not what the other four forbid.
    for (const directive of ['default-src', 'base-uri', 'form-action', 'frame-ancestors', 'trusted-types']) {
      expect(policy).toContain(`${directive} 'none'`);
    }
    const allowed = policy.filter((directive) => !directive.endsWith(" 'none'"));
    expect(allowed.sort()).toEqual([
      ...["connect-src 'self'", 'img-src data:', "require-trusted-types-for 'script'"],
      ...["script-src 'nonce-4711'", "style-src 'nonce-4711'"],
    ]);
    expect(pageHeaders('4711')).toMatchObject({
      'X-Content-Type-Options': 'nosniff',
      'Referrer-Policy': 'no-referrer',
      'Cache-Control': 'no-store',
    });
  });

  it('has one script and one style with the nonce', () => {
    expect(page.match(/<(script|style)\b[^>]*>/g)).toEqual(['<style nonce="4711">', '<script nonce="4711">']);
    expect(page.match(/<\/(script|style)\b/g)).toHaveLength(2);
  });

  it('requests nothing from other servers, and is smaller than 200 KB', () => {
    // These addresses are names of XML dialects.
    const addresses = page.match(/\b(?:https?:)?\/\/[\w.-]+\.\w+[^\s"'`]*/g) ?? [];
    expect(addresses.filter((address) => !address.startsWith('http://www.w3.org/'))).toEqual([]);
    expect(page.match(/\b(?:src|href)="[^"]*"/g)).toEqual(['href="data:,"']);
    expect(page).not.toMatch(/@import|url\(/);
    expect(Buffer.byteLength(page)).toBeLessThan(200_000);
  });

  it('parses no text as HTML or as a script', () => {
    const files = readdirSync(sources).filter((name) => /\.tsx?$/.test(name));
    expect(files.length).toBeGreaterThan(10);
    for (const name of files) {
      const source = readFileSync(join(sources, name), 'utf8');
      expect(source).not.toMatch(/innerHTML|outerHTML|insertAdjacentHTML|document\.write/i);
    }
    expect(pageScript).not.toMatch(/\beval\b|new Function/);
  });

  it('contains the licenses of the packages in its script', () => {
    const license = readFileSync(join(sources, '../../../node_modules/preact/LICENSE'), 'utf8');
    expect(page).toContain(license);
  });
});
