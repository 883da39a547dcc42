# FILE:2: functions: must be a mapping of names to settings
functions: [a, b]
