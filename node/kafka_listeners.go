package node

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// KafkaListener holds the security settings of one Kafka listener. The zero value has the same TLS
// settings as Config.ClientAddr, and does not require SASL.
type KafkaListener struct {
	// Name identifies the listener across nodes and in metrics, and is required if another field is
	// set. It has at most 32 lowercase letters, digits, hyphens and underscores.
	Name string
	// TLS is "off", "optional" (TLS or plaintext) or "required". By default, the listener uses TLS if
	// it has a certificate, and follows Config.TLSOptional unless it requires client certificates.
	TLS string
	// Certs names the listener's certificate and key, and the CAs of its clients. The key pair and
	// the CAs each default to those in Config.ClientTLS.
	Certs tlsfiles.Paths
	// ClientAuth is the policy for client certificates: "none", "requested" or "required". The
	// default is "required" if Certs.CA is set, otherwise "none" if SASL is set, and otherwise the
	// policy of Config.ClientAddr.
	ClientAuth string
	// SASL lists the mechanisms that the listener offers: SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or
	// OAUTHBEARER. Every client must log in with one of them, even while authorization is disabled.
	// If the list is empty, the listener offers all mechanisms and requires none.
	SASL []string
}

// The values of KafkaListener.TLS.
const (
	kafkaTLSOff      = "off"
	kafkaTLSOptional = "optional"
	kafkaTLSRequired = "required"
)

// The values of KafkaListener.ClientAuth, which are those of Kafka's ssl.client.auth.
const (
	clientAuthNone      = "none"
	clientAuthRequested = "requested"
	clientAuthRequired  = "required"
)

var clientAuthTypes = map[string]tls.ClientAuthType{
	clientAuthNone:      tls.NoClientCert,
	clientAuthRequested: tls.VerifyClientCertIfGiven,
	clientAuthRequired:  tls.RequireAndVerifyClientCert,
}

// certPaths returns the listener's files, with the missing ones taken from defaults.
func (l *KafkaListener) certPaths(defaults tlsfiles.Paths) tlsfiles.Paths {
	paths := l.Certs
	if paths.Cert == "" && paths.Key == "" {
		paths.Cert = defaults.Cert
		paths.Key = defaults.Key
	}

	paths.CA = cmp.Or(paths.CA, defaults.CA)
	return paths
}

// clientAuth returns the policy for client certificates, or "" for that of the client address.
func (l *KafkaListener) clientAuth() string {
	switch {
	case l.ClientAuth != "":
		return l.ClientAuth
	case l.Certs.CA != "":
		return clientAuthRequired
	case len(l.SASL) > 0:
		return clientAuthNone
	}
	return ""
}

func (c *Config) validateKafkaListeners(reportProblem func(string, ...any)) {
	if n := len(c.KafkaListeners); n > 0 && n != len(c.KafkaAddrs) {
		reportProblem("Config.KafkaListeners has %d elements, but Config.KafkaAddrs has %d: "+
			"set one element for each listener", n, len(c.KafkaAddrs))
	}

	for i, l := range c.KafkaListeners {
		hasSettings := l.TLS != "" || l.Certs.Set() || l.ClientAuth != "" || len(l.SASL) > 0
		switch {
		case l.Name == "" && !hasSettings:
		case !metadata.IsKafkaListenerName(l.Name):
			reportProblem("--kafka-addr: invalid listener name %q: want 1 to 32 letters, digits, hyphens or "+
				"underscores", l.Name)
		case slices.ContainsFunc(c.KafkaListeners[:i], func(other KafkaListener) bool { return other.Name == l.Name }):
			reportProblem("--kafka-addr: two listeners have the name %s", l.Name)
		default:
			l.validateTLS(c.ClientTLS, reportProblem)
			l.validateSASL(c.OAuth.Keys != "", reportProblem)
		}
	}
}

func (l *KafkaListener) validateTLS(defaults tlsfiles.Paths, reportProblem func(string, ...any)) {
	paths := l.certPaths(defaults)
	_, isKnownPolicy := clientAuthTypes[l.ClientAuth]
	verifiesClients := l.clientAuth() == clientAuthRequested || l.clientAuth() == clientAuthRequired

	switch {
	case !slices.Contains([]string{"", kafkaTLSOff, kafkaTLSOptional, kafkaTLSRequired}, l.TLS):
		reportProblem("--kafka-tls: listener %s has the mode %q: want off, optional or required", l.Name, l.TLS)
	case l.ClientAuth != "" && !isKnownPolicy:
		reportProblem("--kafka-tls-client-auth: listener %s has the value %q: want none, requested or required",
			l.Name, l.ClientAuth)
	case l.TLS == kafkaTLSOff && (l.Certs.Set() || verifiesClients):
		reportProblem("--kafka-tls: listener %s has TLS off, so its other --kafka-tls-* settings would have no "+
			"effect: remove them, or turn TLS on", l.Name)
	case l.TLS != "" && l.TLS != kafkaTLSOff && !paths.Set():
		reportProblem("--kafka-tls: listener %s has no certificate: set --kafka-tls-cert and --kafka-tls-key, or "+
			"--client-tls-cert and --client-tls-key", l.Name)
	case l.TLS == kafkaTLSOptional && l.clientAuth() == clientAuthRequired:
		reportProblem("--kafka-tls: listener %s requires client certificates, so it cannot accept plaintext: "+
			"set its mode to required, or --kafka-tls-client-auth to requested", l.Name)
	case verifiesClients && paths.CA == "":
		reportProblem("--kafka-tls-client-auth: listener %s has no CA to verify client certificates: "+
			"set --kafka-tls-ca or --client-tls-ca", l.Name)
	case !verifiesClients && l.Certs.CA != "":
		reportProblem("--kafka-tls-client-auth: listener %s asks for no client certificates, so its "+
			"--kafka-tls-ca would have no effect: remove one of the two settings", l.Name)
	}
}

func (l *KafkaListener) validateSASL(hasOAuthKeys bool, reportProblem func(string, ...any)) {
	for _, mechanism := range l.SASL {
		switch {
		case !slices.Contains(kafka.Mechanisms(), mechanism):
			reportProblem("--kafka-sasl: listener %s has the unknown mechanism %q: want one of %s",
				l.Name, mechanism, strings.Join(kafka.Mechanisms(), ", "))
		case mechanism == kafka.MechanismOAuthBearer && !hasOAuthKeys:
			reportProblem("--kafka-sasl: listener %s cannot offer OAUTHBEARER without --oauth-keys", l.Name)
		}
	}
}

// acceptsPlaintextBesideTLS reports whether TLS is optional on an address, as during a migration.
func (c *Config) acceptsPlaintextBesideTLS() bool {
	return c.TLSOptional ||
		slices.ContainsFunc(c.KafkaListeners, func(l KafkaListener) bool { return l.TLS == kafkaTLSOptional })
}

// kafkaListenerSecurity returns the effective security settings for each element of KafkaAddrs.
func (c *Config) kafkaListenerSecurity(certs listenerCerts) []kafka.ListenerSecurity {
	listeners := make([]KafkaListener, len(c.KafkaAddrs))
	copy(listeners, c.KafkaListeners)

	var all []kafka.ListenerSecurity
	for _, l := range listeners {
		security := kafka.ListenerSecurity{
			AllowsPlaintext: l.TLS == kafkaTLSOptional ||
				l.TLS == "" && c.TLSOptional && l.clientAuth() != clientAuthRequired,
			RequiredSASL: slices.Clone(l.SASL),
		}

		if l.TLS != kafkaTLSOff {
			security.TLS = cmp.Or(certs.ofKafkaListener(l.Name), certs.client)
		}
		if policy, ok := clientAuthTypes[l.clientAuth()]; ok {
			security.ClientAuth = &policy
		}
		all = append(all, security)
	}
	return all
}
