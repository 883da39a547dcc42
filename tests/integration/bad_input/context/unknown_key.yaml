# FILE:2: contexts[0].token: unknown key; the keys are name, schedulers, ca, cert, key
contexts: [{name: a, schedulers: ["h:1"], ca: /ca, cert: /c, key: /k, token: t}]
