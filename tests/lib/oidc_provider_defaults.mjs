// oidc-provider with only what an installation must set: its client and its accounts.
// node oidc_provider_defaults.mjs MODULES PORT CERT KEY REDIRECT_URI...
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";

const [modules, port, cert, key, ...redirects] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(`${modules}/`).resolve("oidc-provider"));
const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [{ client_id: "skep", token_endpoint_auth_method: "none", redirect_uris: redirects }],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, preferred_username: sub, groups: ["devs"] }) }),
});
createServer({ cert: readFileSync(cert), key: readFileSync(key) }, provider.callback()).listen(Number(port), "127.0.0.1");
