# FILE:7: schedules[1].name: two schedules are named a
name: f
runtime: c
handler: f
schedules:
  - {name: a, cron: "@daily"}
  - {name: a, cron: "@hourly"}
