/**
 * Returns a log function that never throws. A logger can throw after the application has closed it. In a timer, that
 * would end the process, and in a listener for the exit, it would keep the process from ending.
 */
export function toSafeLog<T>(log: (message: T) => void): (message: T) => void {
  return (message) => {
    try {
      log(message);
    } catch {
      // There is no other place for the message.
    }
  };
}
