# FILE:5: schedules[0].zone_rule: unknown key
name: f
runtime: c
handler: f
schedules: [{name: a, cron: "@daily", zone_rule: UTC0}]
