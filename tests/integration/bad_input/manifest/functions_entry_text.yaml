# FILE:2: functions.a: must be a mapping, such as {handler: main.py:handle}
functions: {a: main.py}
