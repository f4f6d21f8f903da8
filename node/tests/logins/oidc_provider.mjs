// An OpenID Connect provider for test_single_sign_on.py. It logs in whoever `login_hint` names.
// Usage: node oidc_provider.mjs PACKAGES DIRECTORY PORT REDIRECT_URI...

import { Buffer } from "node:buffer";
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import process from "node:process";
import { text } from "node:stream/consumers";

const [packages, directory, port, ...redirectUris] = process.argv.slice(2);
const { default: Provider } = await import(`${packages}/node_modules/oidc-provider/lib/index.js`);

// Each start has new keys.
const rsa = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const ec = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey;
const keys = [rsa, ec].map((key) => ({ ...key.export({ format: "jwk" }), kid: randomUUID(), use: "sig" }));

/** @param {string} id */
const claimsOf = (id) => ({ sub: id, email: id.replace("unverified:", ""), email_verified: !id.includes(":") });

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: ["everpost", "other"].map((id) => ({
    client_id: id,
    client_secret: "a secret: +/%",
    redirect_uris: redirectUris,
  })),
  jwks: { keys },
  cookies: { keys: [randomUUID()] },
  claims: { email: ["email", "email_verified"] },
  pkce: { required: () => true },
  /** @type {(context: unknown, id: string) => object} */
  findAccount: (_, id) => ({ accountId: id, claims: () => claimsOf(id) }),
  /** @type {(context: unknown, token: { accountId: string, aud?: string }) => object | undefined} */
  extraTokenClaims: (_, token) => (token.aud ? { ...claimsOf(token.accountId), groups: "g".repeat(5000) } : undefined),
  features: {
    devInteractions: { enabled: false },
    introspection: { enabled: true },
    revocation: { enabled: true },
    resourceIndicators: {
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({
        scope: "mail",
        audience: "everpost",
        accessTokenFormat: "jwt",
        jwt: { sign: { alg: "ES256" } },
      }),
    },
  },
});

const serve = provider.callback();
const tls = { key: readFileSync(`${directory}/key.pem`), cert: readFileSync(`${directory}/cert.pem`) };
createServer(tls, async (request, response) => {
  if (request.url === "/sign") {
    // Any claims, for the tokens that the library would not issue.
    const parts = [JSON.stringify({ alg: "RS256", typ: "JWT", kid: keys[0].kid }), await text(request)];
    const signed = parts.map((part) => Buffer.from(part).toString("base64url")).join(".");
    response.end(`${signed}.${sign("sha256", Buffer.from(signed), rsa).toString("base64url")}`);
  } else if (request.url?.startsWith("/interaction/")) {
    const { params } = await provider.interactionDetails(request, response);
    const login = { accountId: params.login_hint };
    const grant = new provider.Grant({ ...login, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    grant.addResourceScope("urn:mail", "mail");
    await provider.interactionFinished(request, response, { login, consent: { grantId: await grant.save() } });
  } else {
    serve(request, response);
  }
}).listen(Number(port), "127.0.0.1", () => process.stdout.write("listening\n"));
