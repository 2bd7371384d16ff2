package kafka

import (
	"crypto/tls"

	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// The names of the SASL mechanisms in Kafka's protocol, besides those in package scram.
const (
	MechanismPlain       = "PLAIN"       // sends the password itself
	MechanismOAuthBearer = "OAUTHBEARER" // sends an OAuth bearer token
)

// Mechanisms returns the supported SASL mechanisms, in the order in which a listener offers them.
func Mechanisms() []string {
	return []string{string(scram.SHA512), string(scram.SHA256), MechanismPlain, MechanismOAuthBearer}
}

// ListenerSecurity holds the requirements that one listener has for its clients. They hold whether
// or not authorization is enabled, and in addition to the cluster's requirement to authenticate.
type ListenerSecurity struct {
	// TLS holds the listener's certificates. If it is nil, connections use plaintext.
	TLS *tlsfiles.Files
	// AllowsPlaintext makes a listener with TLS accept plaintext connections too.
	AllowsPlaintext bool
	// ClientAuth, if not nil, replaces the policy of TLS for client certificates. A policy that
	// verifies certificates needs a CA file in TLS.
	ClientAuth *tls.ClientAuthType
	// RequiredSASL lists the only SASL mechanisms that the listener offers. Every client must log in
	// with one of them, even if it has a certificate. If the list is empty, SASL is optional.
	RequiredSASL []string
}

func (s *ListenerSecurity) requiresSASL() bool { return len(s.RequiredSASL) > 0 }

// protocol returns Kafka's name for the listener's security protocol, such as SASL_SSL.
func (s *ListenerSecurity) protocol() string {
	name := "PLAINTEXT"
	if s.TLS != nil {
		name = "SSL"
	}
	if s.requiresSASL() {
		return "SASL_" + name
	}
	return name
}
