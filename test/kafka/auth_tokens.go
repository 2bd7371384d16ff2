package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const (
	tokenIssuer   = "https://login.example.org"
	tokenAudience = "multiraftd"
	tokenLifetime = 10 * time.Minute
)

// writeSigningKeys generates a token signing key, like an identity provider, and writes its public
// key to the JWKS file that the nodes read.
func (r *fixture) writeSigningKeys() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	r.jwtSigner, err = jose.NewSigner(
		jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "one"}}, nil)
	if err != nil {
		return err
	}

	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "one", Use: "sig"}}})
	return errors.Join(err, os.WriteFile(r.certPath("keys.json"), set, 0o644))
}

// signJWT returns a signed JWT for user.
func (r *fixture) signJWT(user string) (string, error) {
	now := time.Now()
	return jwt.Signed(r.jwtSigner).Claims(jwt.Claims{
		Issuer:   tokenIssuer,
		Audience: jwt.Audience{tokenAudience},
		Subject:  user,
		IssuedAt: jwt.NewNumericDate(now),
		Expiry:   jwt.NewNumericDate(now.Add(tokenLifetime)),
	}).Serialize()
}

// checkJavaBearerToken checks that the Java client can log in with a token that it reads from a
// file.
func checkJavaBearerToken(ctx context.Context, r *fixture) error {
	const records = 100
	if err := errors.Join(r.createTopic(ctx, "bearer"), r.addAllowACL(ctx, "bearer", "write topic:bearer"),
		r.addAllowACL(ctx, "bearer", "read topic:bearer")); err != nil {
		return err
	}

	token, err := r.signJWT("bearer")
	if err != nil {
		return err
	}

	tokenFile := filepath.Join(r.dir, "bearer.jwt")
	file := filepath.Join(r.dir, "bearer.properties")
	err = errors.Join(os.WriteFile(tokenFile, []byte(token), 0o600),
		os.WriteFile(file, fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=OAUTHBEARER
sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
sasl.oauthbearer.token.endpoint.url=file://%s
`, r.certPath("ca.crt"), tokenFile), 0o600))
	if err != nil {
		return err
	}

	java := func(input, class string, args ...string) (string, error) {
		return r.runProgram(ctx, input, "java", append(
			[]string{"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://" + tokenFile},
			kafkaToolArgs(r, class, args...)...)...)
	}

	if _, err := java(distinctLines(records), "ConsoleProducer", "--topic", "bearer",
		"--command-config", file); err != nil {
		return err
	}

	got, err := java("", "consumer.ConsoleConsumer", "--topic", "bearer", "--partition", "0", "--offset", "earliest",
		"--max-messages", fmt.Sprint(records), "--command-config", file)
	return errors.Join(err, checkSameLines(got, distinctLines(records)))
}
