package main

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"hash"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/xdg-go/scram"
)

const (
	mechanismPlain  = "PLAIN"
	scramIterations = 4096
	scramSalt       = "a salt of 20 letters"
)

type scramMechanism struct {
	name    string
	number  int8 // the mechanism's number in AlterUserSCRAMCredentials requests
	newHash func() hash.Hash
}

var scramMechanisms = []scramMechanism{{"SCRAM-SHA-256", 1, sha256.New}, {"SCRAM-SHA-512", 2, sha512.New}}

// upsertion returns the AlterUserSCRAMCredentials item that sets a user's password.
func (m scramMechanism) upsertion(user, password string) (kmsg.AlterUserSCRAMCredentialsRequestUpsertion, error) {
	salted, err := pbkdf2.Key(m.newHash, password, []byte(scramSalt), scramIterations, m.newHash().Size())
	return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		Name:           user,
		Mechanism:      m.number,
		Iterations:     scramIterations,
		Salt:           []byte(scramSalt),
		SaltedPassword: salted,
	}, err
}

func sendRandomSASLHandshake(s *script, version int16) {
	to := s.withNewConn(s.routeToAnyBroker(), s.cluster.saslAddrs)
	req := &kmsg.SASLHandshakeRequest{
		Version: version,
		Mechanism: pickUsualOrUnusual(s, pick(s, mechanismPlain, scramMechanisms[0].name, scramMechanisms[1].name),
			"GSSAPI", "plain", ""),
	}

	resp, ok := s.send(to, req).(*kmsg.SASLHandshakeResponse)
	// Do not repeat a version 0 handshake, because the connection then carries raw SASL messages
	// without Kafka headers.
	if ok && resp.ErrorCode == 0 && version > 0 && chance(s, 20) {
		s.annotateNextRequest("second handshake")
		s.send(to, req)
	}
}

func sendRandomSASLAuthenticate(s *script, version int16) {
	to := s.withNewConn(s.routeToAnyBroker(), s.cluster.saslAddrs)
	// authenticate sends one message. It returns the reply, and whether the server accepted it.
	authenticate := func(message string) (string, bool) {
		resp, ok := s.send(to, &kmsg.SASLAuthenticateRequest{
			Version:       version,
			SASLAuthBytes: []byte(message),
		}).(*kmsg.SASLAuthenticateResponse)
		if !ok || resp.ErrorCode != 0 {
			return "", false
		}
		return string(resp.SASLAuthBytes), true
	}

	if chance(s, 5) {
		s.annotateNextRequest("no handshake")
		authenticate("\x00" + loginUser + "\x00" + loginPassword)
		return
	}

	mechanism := pick(s, scramMechanism{name: mechanismPlain}, scramMechanisms[0], scramMechanisms[1])
	s.send(to, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.name})
	user := pickUsualOrUnusual(s, loginUser, s.name("missing"))
	password := pickUsualOrUnusual(s, loginPassword, "wrong")
	var accepted bool

	switch {
	case chance(s, 10):
		authenticate(pick(s, "", "malformed"))
	case mechanism.name == mechanismPlain:
		_, accepted = authenticate(pickUsualOrUnusual(s, "", user, "other") + "\x00" + user + "\x00" + password)
	default:
		client, err := scram.HashGeneratorFcn(mechanism.newHash).NewClient(user, password, "")
		s.must(err)
		conversation := client.NewConversation()
		reply := ""

		for accepted = true; accepted; {
			message, err := conversation.Step(reply)
			s.must(err)
			if conversation.Done() {
				break
			}

			// For an unknown user, stop after the first SCRAM message. A server may reject the user
			// at either the first or the second message, so Kafka and multiraftd could differ from
			// here on.
			reply, accepted = authenticate(message)
			if user != loginUser {
				return
			}
		}
	}

	if accepted {
		s.annotateNextRequest("after login")
		s.send(to, &kmsg.SASLAuthenticateRequest{Version: version})
	}
}
