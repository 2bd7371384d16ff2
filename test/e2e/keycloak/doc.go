// Package keycloak follows docs/authentication.md with a real Keycloak on loopback. The node's flags,
// the commands and Java's client settings come from the page's code blocks. Keycloak's admin API
// replaces the steps in its admin console.
//
// The package has only tests, which `make test-keycloak` runs.
package keycloak
