// Runs oidc-provider on loopback, with Keycloak's claim names. It prints its issuer, and exits when its
// standard input ends. The only argument is a Settings object in JSON.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import console from "node:console";
import { once } from "node:events";
import { createServer } from "node:http";
import process from "node:process";
import { text } from "node:stream/consumers";
import { URLSearchParams } from "node:url";
import Provider from "oidc-provider";

/** @import {IncomingMessage, ServerResponse} from "node:http" */
/** @import {AddressInfo} from "node:net" */
/** @import {ClientMetadata, KoaContextWithOIDC} from "oidc-provider" */

/**
 * @typedef {object} Settings
 * @property {string} redirectURL of the client "console"
 * @property {string} secret of every client
 * @property {Record<string, string[]>} groups by account; each can sign in, and is a client with a service account
 */

/** @type {Settings} */
const settings = JSON.parse(process.argv[2]);

// The library's own pages load a font from the internet.
const loginPage = `<!doctype html><link rel="icon" href="data:,"><h1>Identity provider</h1>
<form method="post"><input name="account"><button>Continue</button></form>`;

/** @param {string} account */
function claimsOf(account) {
  return { preferred_username: account, groups: settings.groups[account] };
}

/**
 * @param {string} account
 * @returns {ClientMetadata}
 */
function serviceClient(account) {
  return { client_id: account, client_secret: settings.secret, grant_types: ["client_credentials"], response_types: [] };
}

/**
 * Skips the consent page, as a company's provider does for its own applications.
 * @param {KoaContextWithOIDC} ctx
 */
async function grantAllScopes({ oidc }) {
  const grant = new oidc.provider.Grant({ clientId: oidc.client?.clientId, accountId: oidc.session?.accountId });
  grant.addOIDCScope("openid profile email");
  await grant.save();
  return grant;
}

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");

// For a browser, localhost is another site than the console's 127.0.0.1, so SameSite applies.
const issuer = `http://localhost:${/** @type {AddressInfo} */ (server.address()).port}`;
console.log(issuer);

const provider = new Provider(issuer, {
  clients: [
    { client_id: "console", client_secret: settings.secret, redirect_uris: [settings.redirectURL] },
    ...Object.keys(settings.groups).map(serviceClient),
  ],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  claims: { openid: ["sub"], profile: ["preferred_username", "groups"], email: ["email"] },
  conformIdTokenClaims: false, // puts the claims in the ID token
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: `id-of-${id}`, ...claimsOf(id) }) }),
  extraTokenClaims: (_, token) => (token.kind === "ClientCredentials" ? claimsOf(token.clientId ?? "") : undefined),
  loadExistingGrant: grantAllScopes,
  renderError: (ctx, error) => void (ctx.body = error),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === "console" ? [] : "urn:multiraftd"),
      getResourceServerInfo: () => ({ scope: "kafka", audience: "multiraftd", accessTokenFormat: "jwt" }),
    },
  },
});
provider.on("server_error", (_, error) => console.error(error));

/**
 * @param {IncomingMessage} request
 * @param {ServerResponse} response
 */
async function serveLogin(request, response) {
  if (request.method !== "POST") {
    response.setHeader("Content-Type", "text/html").end(loginPage);
    return;
  }

  const accountId = new URLSearchParams(await text(request)).get("account") ?? "";
  await provider.interactionFinished(request, response, { login: { accountId } });
}

const serveProtocol = provider.callback();
server.on("request", (request, response) =>
  (request.url?.startsWith("/interaction/") ? serveLogin : serveProtocol)(request, response),
);
process.stdin.on("end", () => process.exit()).resume();
