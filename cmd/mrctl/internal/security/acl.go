package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const aboutRules = `PRINCIPAL is User:NAME, or User:* for all clients, including unauthenticated ones.

OPERATION is read, write, create, delete, alter, describe, describe-configs,
alter-configs, cluster-action, idempotent-write or all, as in Kafka. An ACL that allows
read, write, alter or delete also allows describe.

RESOURCE is topic:NAME, group:NAME (a consumer group) or cluster. A trailing * matches
every name with that prefix, as in 'topic:orders.*'.`

// NewACLCommand returns the "mrctl acl" command.
func NewACLCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acl",
		Short: "Manage access control lists (ACLs)",
		Long: `Manage access control lists (ACLs). An ACL allows or denies one operation on a resource
for a principal (a user).

` + aboutRules,
		Example: cli.Examples(
			"mrctl acl allow User:billing read 'topic:orders.*'",
			"mrctl acl list",
			"mrctl acl explain User:billing read topic:orders.eu",
		),
		Args: cobra.NoArgs,
		RunE: cli.NeedCommand,
	}
	cmd.AddCommand(newACLList(o), newACLAdd(o, "allow", "Add an ACL that allows an operation", client.Allow),
		newACLAdd(o, "deny", "Add an ACL that denies an operation; deny takes precedence over allow", client.Deny), newACLRemove(o), newACLExplain(o))
	return cmd
}

// operations are offered to who completes a command line; the cluster knows which there are on what.
var operations = []string{"read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "cluster-action", "idempotent-write", "all"}

// completeRule offers the arguments of a rule.
func completeRule(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	switch len(args) {
	case 0:
		return []string{"User:"}, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	case 1:
		return operations, cobra.ShellCompDirectiveNoFileComp
	case 2:
		return []string{"topic:", "group:", "cluster"}, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// parseRule reads PRINCIPAL OPERATION RESOURCE.
func parseRule(args []string, from string, as func(user, operation, resource string) *multiraftv1.AccessRule) (*multiraftv1.AccessRule, error) {
	if !strings.Contains(args[2], ":") && args[2] != "cluster" {
		return nil, cli.Usage(fmt.Errorf("invalid resource %q: want topic:NAME, group:NAME or cluster", args[2]))
	}
	r := as(strings.TrimPrefix(args[0], "User:"), args[1], args[2])
	r.Host = from
	return r, nil
}

// bareWord needs no quotes in any shell.
var bareWord = regexp.MustCompile(`^[A-Za-z0-9_.:/@%+=-]+$`)

func quoted(word string) string {
	if bareWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// ruleText is a rule as what goes after mrctl acl.
func ruleText(r *multiraftv1.AccessRule) string { return strings.Join(ruleWords(r), " ") }

func ruleWords(r *multiraftv1.AccessRule) []string {
	words := []string{"allow", quoted(r.GetPrincipal()), r.GetOperation(), quoted(resourceText(r))}
	if r.GetDeny() {
		words[0] = "deny"
	}
	if r.GetHost() != "" {
		words = append(words, "--from", quoted(r.GetHost()))
	}
	return words
}

func resourceText(r *multiraftv1.AccessRule) string {
	switch {
	case r.GetKind() == "cluster":
		return r.GetKind()
	case r.GetPrefixed():
		return r.GetKind() + ":" + r.GetName() + "*"
	}
	return r.GetKind() + ":" + r.GetName()
}

// ruleLine is a rule in JSON.
type ruleLine struct {
	Principal string `json:"principal"`
	Operation string `json:"operation"`
	Resource  string `json:"resource"`
	Deny      bool   `json:"deny"`
	From      string `json:"from,omitempty"`
}

func lineOf(r *multiraftv1.AccessRule) *ruleLine {
	if r == nil {
		return nil
	}
	return &ruleLine{r.GetPrincipal(), r.GetOperation(), resourceText(r), r.GetDeny(), r.GetHost()}
}

func newACLList(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "list [PRINCIPAL]",
		Short: "List ACLs, printed as mrctl commands that would recreate them",
		Example: cli.Examples(
			"mrctl acl list",
			"mrctl acl list User:billing",
		),
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			principal := ""
			if len(args) > 0 {
				principal = "User:" + strings.TrimPrefix(args[0], "User:")
			}
			return o.Call(cmd, func(ctx context.Context, c *client.Client) error {
				rules, err := c.ListRules(ctx, principal)
				if err != nil {
					return err
				}
				lines := make([]*ruleLine, 0, len(rules))
				for _, r := range rules {
					lines = append(lines, lineOf(r))
				}
				return o.Print(cmd.OutOrStdout(), lines, func(w io.Writer) {
					for _, r := range rules {
						fmt.Fprintf(w, "mrctl acl %s\n", strings.Join(ruleWords(r), "\t"))
					}
				})
			})
		},
	}
}

func newACLAdd(o *cli.Options, verb, short string, as func(user, operation, resource string) *multiraftv1.AccessRule) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use: verb + " PRINCIPAL OPERATION RESOURCE [--from IP]", Short: short, Long: short + ".\n\n" + aboutRules,
		Example: cli.Examples("mrctl acl " + verb + " User:billing read 'topic:orders.*'"),
		Args:    cobra.ExactArgs(3), ValidArgsFunction: completeRule,
		RunE: func(cmd *cobra.Command, args []string) error {
			rule, err := parseRule(args, from, as)
			if err != nil {
				return err
			}
			return o.Call(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ChangeRules(ctx, []*multiraftv1.AccessRule{rule}, nil)
				if err != nil {
					return err
				}
				status := "added"
				if resp.GetAdded() == 0 {
					status = "there already"
				}
				return sayRule(o, cmd, ruleText(rule), resp.GetAdded(), status)
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "apply the ACL only to clients at this `IP` address (default: any address)")
	return cmd
}

func sayRule(o *cli.Options, cmd *cobra.Command, rule string, changed uint32, status string) error {
	v := struct {
		Changed uint32 `json:"changed"` // rules
	}{changed}
	return o.Print(cmd.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintf(w, "RULE\tSTATUS\n%s\t%s\n", rule, status) })
}

func newACLRemove(o *cli.Options) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "remove PRINCIPAL OPERATION RESOURCE [--from IP]",
		Short: "Remove an ACL",
		Long: `Remove the ACLs that match the arguments, whether they allow or deny the operation. To
remove only one kind, run "mrctl acl remove allow ..." or "mrctl acl remove deny ...".

` + aboutRules,
		Example: cli.Examples(
			"mrctl acl remove User:billing read 'topic:orders.*'",
			"mrctl acl remove deny User:billing read topic:orders.secret",
		),
		Args:              func(cmd *cobra.Command, args []string) error { return cobra.ExactArgs(3)(cmd, withoutVerb(args)) },
		ValidArgsFunction: completeRule,
		RunE: func(cmd *cobra.Command, args []string) error {
			var rules []*multiraftv1.AccessRule
			for verb, as := range map[string]func(user, operation, resource string) *multiraftv1.AccessRule{"allow": client.Allow, "deny": client.Deny} { // in any order: they go together
				if len(args) == 4 && args[0] != verb {
					continue
				}
				rule, err := parseRule(withoutVerb(args), from, as)
				if err != nil {
					return err
				}
				rules = append(rules, rule)
			}
			return o.Call(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ChangeRules(ctx, nil, rules)
				if err == nil && resp.GetRemoved() == 0 {
					err = errors.New("no matching ACL to remove; to see the existing ACLs, run mrctl acl list")
				}
				if err != nil {
					return err
				}
				return sayRule(o, cmd, strings.Join(args, " "), resp.GetRemoved(), "removed")
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "remove the ACL that applies only to clients at this `IP` address")
	return cmd
}

func withoutVerb(args []string) []string {
	if len(args) > 0 && (args[0] == "allow" || args[0] == "deny") {
		return args[1:]
	}
	return args
}

// Explanation is the answer to whether somebody may do something.
type Explanation struct {
	Allowed       bool      `json:"allowed"`
	Rule          *ruleLine `json:"rule"` // that decides; null = there is none
	Admin         bool      `json:"admin"`
	Authorization bool      `json:"authorization"`
}

func newACLExplain(o *cli.Options) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "explain PRINCIPAL OPERATION RESOURCE [--from IP]",
		Short: "Show which ACL allows or denies an operation; exit with code 10 if denied",
		Long: `Check whether a principal may perform an operation, and show the ACL that allows or
denies it. The command exits with code 10 if the operation is denied. The check
evaluates the ACLs even when authorization is disabled.

` + aboutRules,
		Example:           cli.Examples("mrctl acl explain User:billing read topic:orders.eu"),
		Args:              cobra.ExactArgs(3),
		ValidArgsFunction: completeRule,
		RunE: func(cmd *cobra.Command, args []string) error {
			asked, err := parseRule(args, from, client.Allow)
			if err != nil {
				return err
			}
			_, name, _ := strings.Cut(args[2], ":") // a last * means nothing in a name
			return o.Call(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ExplainAccess(ctx, &multiraftv1.ExplainAccessRequest{Principal: asked.GetPrincipal(), Operation: asked.GetOperation(), Kind: asked.GetKind(), Name: name, Host: from})
				if err != nil {
					return err
				}
				v := Explanation{resp.GetAllowed(), lineOf(resp.GetRule()), resp.GetAdmin(), resp.GetAuthorization()}
				if err := o.Print(cmd.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintln(w, whyAllowed(asked, resp)) }); err != nil {
					return err
				}
				if !resp.GetAuthorization() {
					fmt.Fprintln(o.Stderr, "mrctl: authorization is disabled, so ACLs are not enforced and every client has full access")
				}
				if !resp.GetAllowed() {
					return cli.ErrNo
				}
				return nil
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "check access for a client at this `IP` address (default: ignore IP-specific ACLs)")
	return cmd
}

func whyAllowed(asked *multiraftv1.AccessRule, resp *multiraftv1.ExplainAccessResponse) string {
	may, decided := "may", "allowed"
	if !resp.GetAllowed() {
		may, decided = "may not", "denied"
	}
	said := fmt.Sprintf("%s %s %s %s: ", asked.GetPrincipal(), may, asked.GetOperation(), resourceText(asked))
	switch {
	case resp.GetAdmin():
		return said + "the user is a super user (--admins) and needs no ACL"
	case resp.GetRule() != nil:
		return said + decided + " by the ACL [" + ruleText(resp.GetRule()) + "]"
	}
	return said + "no ACL allows the operation. To allow it, run: mrctl acl " + ruleText(asked)
}
