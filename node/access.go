package node

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore"
	clustermeta "github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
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

// openDoors makes what stands between callers and the core.
func (n *Node) openDoors() {
	cfg := access.Config{Admins: n.cfg.Admins, Insists: n.cfg.Authorization}
	if n.audit != nil {
		n.audit.node.Store(uint64(n.self.NodeID))
		cfg.Noted = n.audit.note
	}
	meta := func() *clustermeta.State { return n.core.Table().Meta }
	n.gate, n.passwords, n.quotas = NewGate(n.core, cfg), access.NewPasswords(meta), access.NewQuotas(meta, time.Now, &n.counters.quotas)
}

// asksRules says whether clients may come without a certificate, since they can log in otherwise. While the node only supposes that rules
// are asked, as the gate does after a start, they may not: the connection would stay when it turns out that none are.
func (h *host) asksRules() bool {
	return h.started.Load() && (h.cfg.Authorization || h.core.Table().Meta.Access().Authorization())
}

// openAudit is a step of Start.
func (n *Node) openAudit(context.Context) (err error) {
	if n.cfg.AuditLog == "" {
		return nil
	}
	if n.audit, err = openAudit(n.cfg.AuditLog, n.cfg.Logger); err != nil {
		return &UsageError{[]string{fmt.Sprintf("--audit-log: %v", err)}}
	}
	return nil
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

// foundAccess has a new cluster ask rules from its first moment on, and makes its first user. All nodes that founded it try, and one of them
// is the first.
func (n *Node) foundAccess(ctx context.Context) {
	t := time.NewTicker(registerInterval)
	defer t.Stop()
	for {
		a := n.core.Table().Meta.Access()
		if a.Revision() > 0 {
			if !a.Authorization() {
				n.cfg.Logger.Warn("this node enforces ACLs because it was started with --authorization on, but authorization is disabled cluster-wide. " +
					"To enforce ACLs on all nodes, run: mrctl cluster authorization on")
			}
			return
		}
		if n.core.Version().Has(raftcore.FeatureAccessControl) && n.registered(n.core.Table().Meta) {
			if err := n.foundAccessOnce(ctx); err != nil && !api.IsRetriable(err) {
				n.cfg.Logger.Warn("cannot create the initial user (--user) of the new cluster", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

func (n *Node) foundAccessOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
	defer cancel()
	req := &multiraftv1.CreateUserRequest{Name: n.cfg.User}
	if n.cfg.User != "" {
		for _, m := range []scram.Mechanism{scram.SHA256, scram.SHA512} {
			k, err := m.New(n.cfg.Password)
			if err != nil {
				return err
			}
			req.Keys = append(req.Keys, &multiraftv1.PasswordKeys{Mechanism: string(m), Salt: k.Salt, Iterations: uint32(k.Iterations), StoredKey: k.Stored, ServerKey: k.Server})
		}
	}
	_, err := n.services.SetAuthorization(ctx, &multiraftv1.SetAuthorizationRequest{On: true, First: req})
	return err
}

// startAccess says in one line whether rules are asked, once that is known.
func (n *Node) startAccess() {
	if n.cfg.Authorization {
		n.loops.Go(func() { n.foundAccess(n.life) })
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
