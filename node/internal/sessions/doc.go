// Package sessions keeps the web console's logins in encrypted cookies, so that no node stores a session
// and logging in needs no quorum.
//
// A cookie's key derives from two secrets: the cluster's session key in the metadata, and the secret of
// the login. The latter is the client secret for single sign-on, and the user's stored credentials for a
// password. Changing either secret ends the session. A sign-out ends it through the metadata.
//
// A sign-out ends all of a user's sessions. A session holds the number of sign-outs at its start,
// so the metadata stores one entry per user, and no clock decides. A node with stale metadata may
// have missed a sign-out, and accepts only sessions that began on a stale node.
//
// Until an upgrade is finalized, the metadata has neither a session key nor sign-outs. The secret of the
// login then protects the cookie alone.
//
// This package checks no passwords, does no authorization and renders no page.
package sessions
