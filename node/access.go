package node

import (
	"context"
	"encoding/base64"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/raftcore"
	clustermeta "github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// informedMax is how long ago a node may have had the latest rules and still go by them. So it is also how long a rule that was taken back
// can be obeyed at most, by a node that hears nothing.
const informedMax = 30 * time.Second

func (c *Config) validateAccess(bad func(string, ...any)) {
	for _, a := range c.Admins {
		if user, ok := clustermeta.UserOf(a); !ok || clustermeta.ValidateUserName(user) != nil {
			bad("--admins %q: want a principal of the form User:NAME", a)
		}
	}
	if (c.User == "") != (c.Password == "") {
		bad("--user and a password (--password-file or MULTIRAFT_PASSWORD) must be set together")
	}
	if c.User != "" {
		if err := clustermeta.ValidateUserName(c.User); err != nil {
			bad("--user %q: %v", c.User, err)
		}
	}
	if !c.Authorization {
		return
	}
	if len(c.Admins) == 0 {
		bad("--admins is missing: --authorization on requires at least one super user (User:NAME) who can create the first ACL")
	}
	if len(c.Bootstrap) > 1 && (!c.ClientTLS.Set() || c.ClientTLS.CA == "") {
		bad("--authorization on requires --client-tls-cert, --client-tls-key and --client-tls-ca in a multi-node cluster, " +
			"because nodes authenticate to each other with certificates. To create a node's certificate, run mrctl cert node DIR ID HOST")
	}
}

// NewGate returns the authorizer for a node. It sets the Meta, Informed and CaughtUp fields of cfg
// so that the authorizer uses the cluster metadata held by core.
func NewGate(core *dispatch.Core, cfg access.Config) *access.Gate {
	cfg.Meta, cfg.Informed, cfg.CaughtUp = func() *clustermeta.State { return core.Table().Meta }, core.Informed, core.CaughtUp
	return access.NewGate(cfg)
}

// asksRules says whether clients may come without a certificate, since they can log in otherwise. While the node only supposes that rules
// are asked, as the gate does after a start, they may not: the connection would stay when it turns out that none are.
func (h *host) asksRules() bool {
	return h.started.Load() && (h.cfg.Authorization || h.core.Table().Meta.Access().Authorization())
}

// proven says whether the node can prove to the others which one it is.
func (h *host) proven() bool { return h.certs.client.Proves(uint64(h.self.NodeID)) }

// loginHeader is how the node logs in with a user's password, before it can prove that it is a node; empty = it has none.
func (c *Config) loginHeader() string {
	if c.User == "" {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User+":"+c.Password))
}

// loggedIn returns a context for calls to other nodes.
func (c *Config) loggedIn(ctx context.Context) context.Context {
	if header := c.loginHeader(); header != "" {
		return metadata.AppendToOutgoingContext(ctx, "authorization", header)
	}
	return ctx
}

// foundsAccess says that nobody can log in yet: the first user is on its way.
func (h *host) foundsAccess() bool {
	return h.cfg.Authorization && h.cfg.User != "" && h.core.Version().Has(raftcore.FeatureAccessControl) && h.core.Table().Meta.Access().Revision() == 0
}

// startAccess says in one line whether rules are asked, once that is known.
func (n *Node) startAccess() {
	if n.cfg.Authorization {
		n.loops.Go(func() { n.security.foundAccess(n.life) })
	}
	n.loops.Go(func() { n.sayAccess(n.life) })
}

func (n *Node) sayAccess(ctx context.Context) {
	if n.Ready(ctx) != nil {
		return // it ends, and says why
	}
	if n.gate.On() {
		n.cfg.Logger.Info("authorization is on: client requests are checked against ACLs", "admins", strings.Join(n.cfg.Admins, ","))
		return
	}
	n.cfg.Logger.Info("authorization is off: any client that can connect has full access")
}
