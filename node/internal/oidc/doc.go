// Package oidc signs users in to the web console with OpenID Connect.
//
// Provider runs the authorization code flow with PKCE, and Sessions keeps its result. Neither stores
// anything on a node: a sign-in in progress and a session are encrypted cookies. Their key derives from the
// client secret and the cluster ID, so any node can finish a sign-in that another has begun.
//
// golang.org/x/oauth2 makes the exchange, and package tokens verifies the ID token. This package does no
// authorization and renders no page.
package oidc
