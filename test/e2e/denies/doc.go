// Package denies tests that removing a credential, a claim or a user never adds a permission that was
// denied by name.
//
// Each seed gives an in-process cluster with TLS random users, groups and ACLs. Clients with every kind of
// login then try to read, write and describe its topics on every protocol, through the leader and through a
// node that must forward. The test removes one thing from each client or its user, and tries again. It also
// compares every result with a model that shares no code with the product.
//
// "make test-denies" runs 200 seeds, and "make test-denies SEED=17" repeats one.
//
// The test has ACLs only on topics, without hosts, and does not sign in to the console through a
// provider. A client without any credentials may still do what an ACL allows to User:ANONYMOUS. A
// client with both a token and a certificate has only its stored groups in the token, because the
// cluster cannot know any other group once the token is dropped.
package denies
