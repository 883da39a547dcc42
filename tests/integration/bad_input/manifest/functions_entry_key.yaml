# FILE:5: functions.b.resources.memroy: unknown key; did you mean memory?
command: [cat]
functions:
  a: {}
  b: {resources: {memroy: 1Gi}}
