// Formats numbers and times for display.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const twoDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const timeOfDay = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

export const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);
export const number = (n) => (n < 10 ? twoDigits : whole).format(n);
export const estimate = (n) => twoDigits.format(n);
export const percent = (share) => (share > 0 && share < 0.005 ? "<1" : whole.format(100 * share)) + "%";
export const counted = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;
export const clock = (unixMillis) => timeOfDay.format(unixMillis);

// time formats a time of day, and includes the date unless it is today.
export function time(unixMillis) {
  const today = new Date(unixMillis).toDateString() === new Date().toDateString();
  return today ? clock(unixMillis) : `${day.format(unixMillis)} ${clock(unixMillis)}`;
}

export const bytes = (n) => scaled(n, { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });
export const duration = (millis) => scaled(millis, { ms: 1, s: 1e3, min: 60e3, h: 3600e3, d: 86400e3 });

function scaled(n, units) {
  const [name, size] = Object.entries(units).findLast(([, size]) => size <= Math.max(n, 1));
  return `${number(n / size)}\u00a0${name}`;
}
