// An OpenID provider on loopback, with the login pages of oidc-provider. Any password is right.
"use strict";

const { generateKeyPairSync } = require("node:crypto");
const { once } = require("node:events");
const { Provider } = require("oidc-provider");

const CLIENT = { id: "console", secret: "a secret/with+signs" };
/** The token of `brief` ends after this many seconds. A sign-in on a busy machine takes five. */
const BRIEF_SECONDS = 15;

/** `many` is in so many groups that its token needs several cookies. */
function groupsOf(user) {
  const others = Array.from({ length: user === "many" ? 400 : 0 }, (_, it) => `department-${it}`);
  return user === "guest" ? [] : [...others, "operators"];
}

async function startProvider(port, consoleUrl) {
  const issuer = `http://127.0.0.1:${port}`;
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const provider = new Provider(issuer, {
    clients: [{
      client_id: CLIENT.id,
      client_secret: CLIENT.secret,
      redirect_uris: [`${consoleUrl}/console/login/callback`],
    }],
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    pkce: { required: () => true },
    claims: { profile: ["groups"] },
    conformIdTokenClaims: false,
    ttl: { IdToken: (_, token) => (token.available.sub === "brief" ? BRIEF_SECONDS : 3600) },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: groupsOf(sub) }) }),
  });
  const server = provider.listen(port, "127.0.0.1");
  await once(server, "listening");
  return { issuer, server };
}

module.exports = { CLIENT, startProvider };
