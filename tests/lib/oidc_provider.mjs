// An OpenID provider for tests, on loopback: node oidc_provider.mjs MODULES PORT CERT KEY [REDIRECT_URI...]. MODULES has the npm package oidc-provider.
// Its sign-in form asks who the user is, the user's groups, and the strength. Each start has new signing keys.
// POST /spoil with {claims, alg, replay} changes the next ID token.
import { createHmac, createPrivateKey, createPublicKey, generateKeyPairSync, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const [modules, port, cert, key, ...redirects] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(`${modules}/`).resolve("oidc-provider"));
// The keys pass through PEM. Node.js 20 deadlocks if it garbage-collects the job that generated a key while it exports that key as a JWK.
const generateKey = (type, options) => createPrivateKey(generateKeyPairSync(type, { ...options, privateKeyEncoding: { type: "pkcs8", format: "pem" } }).privateKey);
const rsa = generateKey("rsa", { modulusLength: 2048 }), ec = generateKey("ec", { namedCurve: "P-256" });
const jwk = (key, kid) => ({ ...key.export({ format: "jwk" }), kid: `${kid}-${process.pid}` });
const client = redirects.length > 0 ? { redirect_uris: redirects } : { application_type: "native", redirect_uris: ["http://127.0.0.1/login"] };
const accounts = new Map();
const address = process.env.ADDRESS;
const provider = new Provider(`https://${address}:${port}`, {
  clients: [
    { ...client, client_id: "skep", token_endpoint_auth_method: "none" },
    { ...client, client_id: "skep-secret", client_secret: "a secret: 100%+", id_token_signed_response_alg: "ES256" },
  ],
  jwks: { keys: [jwk(rsa, "rsa"), jwk(ec, "ec")] },
  acrValues: ["phr", "pwd"],
  claims: { openid: ["sub", "acr", "amr", "auth_time"], profile: ["preferred_username"], groups: ["groups"] },
  conformIdTokenClaims: false, // Otherwise the name and the groups are not in the ID token.
  features: { devInteractions: { enabled: false } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...accounts.get(sub) }) }),
});

const decode = (part) => JSON.parse(Buffer.from(part, "base64url"));
const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
const signers = {
  RS256: (text) => sign("sha256", Buffer.from(text), rsa).toString("base64url"),
  HS256: (text) => createHmac("sha256", createPublicKey(rsa).export({ type: "spki", format: "pem" })).update(text).digest("base64url"),
  none: () => "",
};
let spoil = null, lastToken = null;
function spoiled(token, { claims = {}, alg = "RS256", replay = false }) {
  const [header, payload] = token.split(".");
  const text = `${encode({ ...decode(header), alg })}.${encode({ ...decode(payload), ...claims })}`;
  return replay ? lastToken : `${text}.${signers[alg](text)}`;
}
provider.use(async (context, next) => {
  await next();
  if (context.path === "/token" && context.get("Authorization") && context.oidc.body.client_id) { // As Okta does.
    [context.status, context.body] = [400, { error: "invalid_request", error_description: "the client is named twice" }];
  } else if (context.body?.id_token && spoil) {
    [context.body.id_token, spoil] = [spoiled(context.body.id_token, spoil), null];
  } else if (context.body?.id_token) {
    lastToken = context.body.id_token;
  }
});

const FORM = `<!doctype html><title>Sign in</title><form><input name="user"><input name="groups"><input name="acr"><button>Sign in</button></form>`;
async function interact(request, response, fields) {
  const { params } = await provider.interactionDetails(request, response);
  if (fields.has("deny")) return provider.interactionFinished(request, response, { error: "access_denied", error_description: "not assigned" });
  if (!fields.has("user")) return response.writeHead(200, { "Content-Type": "text/html" }).end(FORM);
  const accountId = fields.get("sub") ?? `id-${fields.get("user")}`, acr = fields.get("acr");
  accounts.set(accountId, { preferred_username: fields.get("user"), groups: fields.get("groups").split(",") });
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const login = { accountId, acr, amr: acr === "phr" ? ["hwk", "user"] : ["pwd"] };
  return provider.interactionFinished(request, response, { login, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
createServer({ cert: readFileSync(cert), key: readFileSync(key) }, async (request, response) => {
  const url = new URL(request.url, "https://127.0.0.1");
  if (url.pathname.startsWith("/interaction/")) return interact(request, response, url.searchParams);
  if (url.pathname !== "/spoil") return serve(request, response);
  spoil = await json(request);
  return response.end();
}).listen(Number(port), address);
