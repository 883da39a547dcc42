# FILE:5: schedules[0].zone_rule: unknown key; the keys are name, cron, payload, catch_up, timezone, overlap
name: f
runtime: c
handler: f
schedules: [{name: a, cron: "@daily", zone_rule: UTC0}]
