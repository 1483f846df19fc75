/** Returns a time in ms that all processes of the machine share. It is monotonic. */
export function machineTime(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}
