// Package scram implements the server side of SCRAM authentication (RFC 5802 and RFC 7677) and
// derives the keys that a server stores instead of a password.
//
//	client                               server
//	n,,n=billing,r=CLIENT           -->  Begin
//	                                <--  Challenge: r=CLIENT+SERVER,s=SALT,i=4096
//	c=biws,r=CLIENT+SERVER,p=PROOF  -->  Finish: verifies that the client has the password
//	                                <--  v=SIGNATURE: proves that the server has the keys
//
// As in Kafka and its clients, passwords are used as raw bytes, without SASLprep (RFC 4013). This
// makes no difference for ASCII. Channel binding is not supported.
//
// The caller generates nonces and looks up users.
package scram
