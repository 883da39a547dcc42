# FILE:5: retries.count: unknown key; the keys are max, backoff, factor, cap
name: f
runtime: c
handler: f
retries: {count: 2}
