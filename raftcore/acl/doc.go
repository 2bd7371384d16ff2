// Package acl decides who may do what, by Kafka's rules:
//
//	a deny that matches     --> no, whatever else there is
//	an allow that matches   --> yes
//	neither                 --> no
//
// A Rule matches by principal, host, operation, and by the pattern that a resource's name has. The numbers of operations and kinds
// are those of Kafka's protocol, so that its clients and ours speak of the same things.
//
// Rules never change: With and Without return others, which share what is the same. They are found by principal, then by pattern, so
// that a decision costs some binary searches, however many rules there are.
//
// It does not know users, passwords or connections, nor who needs no rule.
package acl
