// Package tokens verifies the JSON Web Tokens (RFC 7519) with which clients authenticate, signed by
// an external identity provider:
//
//	file or URL --> Keys    the signing keys, reloaded in the background
//	token       --> Check   signature, issuer, audience and times --> user name, groups and expiry
//
// go-jose verifies the signatures. Only public keys are used: a key set may also contain symmetric
// keys, with which anyone who can read the set could forge tokens. If a reload fails, the previous
// keys stay in use.
//
// The package parses SASL OAUTHBEARER messages (RFC 7628) but knows no other protocol, and does no
// authorization.
//
// It starts no goroutine. The owner of a Checker runs Checker.RunKeyReloadLoop.
package tokens
