nodes: 1
tls: {existingSecret: node-tls}
settings:
  oauth-keys: https://login.example.org/keys
  oauth-issuer: https://login.example.org
  oauth-audience: multiraftd
  oauth-groups-claim: realm_access.roles
  console-url: https://console.example.org
  oidc-client-id: console
  oidc-scopes: openid,groups
auth:
  enabled: true
  admin: {existingSecret: admin-password}
  adminGroups: [ops, Site Reliability]
  oidc: {existingSecret: console-client}
  users:
    - {name: shop, existingSecret: shop-password, memberOf: [payments]}
  userGroups:
    - {name: payments, read: [hello], write: [hello], groups: ["payments.*"]}
networkPolicy:
  httpClients: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress}}}]
