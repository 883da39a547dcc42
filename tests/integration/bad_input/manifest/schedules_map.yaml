# FILE:5: schedules: must be a list, such as [{name: nightly, cron: "0 2 * * *"}]
name: f
runtime: c
handler: f
schedules: {name: a}
