# FILE:6: schedules[0].cron: "0 0 31 2 *" never matches a date
name: f
runtime: c
handler: f
schedules:
  - {name: a, cron: "0 0 31 2 *"}
