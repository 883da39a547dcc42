# FILE:5: retries: must be a mapping of keys to values; the keys are max, backoff, factor, cap
name: f
runtime: c
handler: f
retries: [1, 2]
