# FILE:5: limits.burst: requires limits.rate
name: f
runtime: c
handler: f
limits: {burst: 5}
