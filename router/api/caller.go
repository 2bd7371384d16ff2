package api

import (
	"crypto/x509"
	"encoding/base64"
	"net"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// Shown is what somebody shows of who it is, over gRPC or HTTP.
type Shown struct {
	Host      string            // its IP address
	Cert      *x509.Certificate // nil = none
	Login     string            // the header authorization; empty = none
	Encrypted bool              // the connection is TLS
}

// Caller finds out who somebody is: a node, or a user by its password or its certificate. One whose log-in fails is nobody.
func (s *Services) Caller(shown Shown) (access.Caller, error) { return door{s.shared}.identify(shown) }

func (d door) identify(shown Shown) (access.Caller, error) {
	who := access.Caller{Host: shown.Host, Node: d.nodeOf(shown.Cert)}
	if who.Node != 0 {
		return who, nil
	}
	if shown.Cert != nil {
		who.User = shown.Cert.Subject.CommonName
	}
	if shown.Login == "" {
		return who, nil
	}
	who, claimed, err := d.logIn(shown)
	if err != nil && !IsRetriable(err) {
		d.s.cfg.Gate.Note(access.Event{Who: access.Caller{User: claimed, Host: shown.Host}, Act: "log in", Decision: access.Refused, Why: err})
	}
	return who, err
}

// logIn returns whose name and password somebody shows, and the name also where the log-in fails.
func (d door) logIn(shown Shown) (who access.Caller, claimed string, err error) {
	who.Host = shown.Host
	claimed, password, err := basic(shown.Login)
	if err != nil {
		return who, claimed, err
	}
	if !shown.Encrypted && !net.ParseIP(who.Host).IsLoopback() {
		return who, claimed, fail(reason.LoginFailed, "password rejected: remote clients must connect with TLS to send a password")
	}
	user, err := d.s.cfg.Passwords.Check(claimed, password)
	switch {
	case err == nil:
		who.User, who.Login = claimed, user
		return who, claimed, nil
	case d.s.cfg.Core.Table().Meta.Access().Revision() == 0: // it is being founded, and its first user on the way
		return who, claimed, fail(reason.NoLeader, "cannot log in: the cluster has no users yet")
	default:
		return who, claimed, fail(reason.LoginFailed, "%v", err)
	}
}

// basic reads a name and a password as HTTP has them.
func basic(header string) (name, password string, err error) {
	scheme, token, _ := strings.Cut(header, " ")
	plain, err := base64.StdEncoding.Strict().DecodeString(token)
	name, password, ok := strings.Cut(string(plain), ":")
	if !strings.EqualFold(scheme, "basic") || err != nil || !ok {
		return "", "", fail(reason.LoginFailed, "malformed %s header: expected Basic followed by NAME:PASSWORD in base64", loginKey)
	}
	return name, password, nil
}

// nodeOf returns the node of this cluster to which a certificate is bound; 0 = there is none.
func (d door) nodeOf(cert *x509.Certificate) uint64 {
	if cert == nil {
		return 0
	}
	ids, err := tlsfiles.NodeIDs(cert)
	if err != nil || len(ids) == 0 {
		return 0
	}
	meta := d.s.cfg.Core.Table().Meta
	i := slices.IndexFunc(ids, func(id uint64) bool {
		_, removed := meta.Removed(raftcore.NodeID(id))
		return !removed
	})
	if i < 0 {
		return 0
	}
	return ids[i]
}
