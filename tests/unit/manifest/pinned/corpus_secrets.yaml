name: f
runtime: c
handler: f
secrets: [db, {name: tls, version: 3}, {name: db, env: DATABASE_URL}]
# revision f5849ddfce2386850cbbbc4a8fadb6ab842704aecc04572e13b3b2ef9939bad4
