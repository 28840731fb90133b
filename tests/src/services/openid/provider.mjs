// oidc-provider with one client, and its own pages for development. Arguments: port, console's URL.
import Provider from "oidc-provider";

const [port, site] = process.argv.slice(-2);
const groups = ["analysts"];
new Provider(`http://127.0.0.1:${port}`, {
  clients: [{
    client_id: "doyen",
    client_secret: "hunter3 +/%",
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: [`${site}/console/login/callback`],
    post_logout_redirect_uris: [`${site}/console/logged-out`],
  }],
  claims: { openid: ["sub"], profile: ["groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups }) }),
  extraTokenClaims: () => ({ groups }),
  features: {
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "api", accessTokenFormat: "jwt" }) },
  },
  pkce: { required: () => true },
  rotateRefreshToken: true,
}).listen(port, "127.0.0.1");
