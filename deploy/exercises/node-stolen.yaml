exercise: node-stolen
why: A node's key is stolen and revoked, and every scheduler refuses it, also on open connections.
every: 370d
procedure: node-stolen
criteria: {revoked: 5s}
