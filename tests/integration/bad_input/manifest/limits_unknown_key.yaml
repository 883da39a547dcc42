# FILE:5: limits.speed: unknown key; the keys are running, rate, burst, queue, queue_age, poison
name: f
runtime: c
handler: f
limits: {speed: 3}
