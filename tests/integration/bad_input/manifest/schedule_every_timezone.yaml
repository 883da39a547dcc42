# FILE:6: schedules[0].timezone: has no effect on @every, which counts from midnight UTC; remove it, or write a cron expression such as "0 0 * * *"
name: f
runtime: c
handler: f
schedules:
  - {name: s, cron: "@every 61m", timezone: Asia/Tokyo}
