# FILE:2: functions.a: has a name, but the key in functions is the name
functions: {a: {name: b}}
