package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/aclspec"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const aclSyntaxHelp = `PRINCIPAL is User:NAME, Group:NAME for a group of users, or User:* for all users who have
logged in. User:ANONYMOUS names the clients without credentials, and a deny ACL for User:*
applies to them too.
For a certificate, NAME is its common name or its distinguished name.

OPERATION is read, write, create, delete, alter, describe, describe-configs,
alter-configs, cluster-action, idempotent-write or all, as in Kafka. An ACL that allows
read, write, alter or delete also allows describe.

RESOURCE is topic:NAME, group:NAME (a consumer group or a queue), transactional-id:NAME,
subject:NAME (of the schema registry) or cluster.
A trailing * matches every name with that prefix, as in 'topic:orders.*'. A * is not
allowed elsewhere.`

// NewACLCommand returns the "mrctl acl" command.
func NewACLCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acl",
		Short: "Manage access control lists (ACLs)",
		Long: `Manage access control lists (ACLs). An ACL allows or denies one operation on a resource
for a principal (a user or a group).

` + aclSyntaxHelp,
		Example: cli.FormatExamples(
			"mrctl acl allow User:billing read 'topic:orders.*'",
			"mrctl acl list",
			"mrctl acl explain User:billing read topic:orders.eu",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newACLListCommand(o),
		newACLAddCommand(o, "allow", "Add an ACL that allows an operation", client.Allow),
		newACLAddCommand(o, "deny", "Add an ACL that denies an operation; deny takes precedence over allow",
			client.Deny), newACLRemoveCommand(o), newACLExplainCommand(o))
	return cmd
}

// aclOperations lists the ACL operations for shell completion. The cluster, not mrctl, checks which
// operations are valid for a resource.
var aclOperations = []string{
	"read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs", "cluster-action",
	"idempotent-write", "all",
}

// completeACLArgs provides shell completion for the arguments PRINCIPAL OPERATION RESOURCE.
func completeACLArgs(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	switch len(args) {
	case 0:
		return []string{"User:", "Group:"}, cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	case 1:
		return aclOperations, cobra.ShellCompDirectiveNoFileComp
	case 2:
		return []string{"topic:", "group:", "transactional-id:", "subject:", "cluster"},
			cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// formatACL formats an ACL as the arguments of the "mrctl acl" command that would create it.
func formatACL(r *multiraftv1.AccessRule) string { return strings.Join(aclToCommandArgs(r), " ") }

func aclToCommandArgs(r *multiraftv1.AccessRule) []string { return aclspec.Args(r, usertext.Word) }

// aclJSON is the JSON form of an ACL.
type aclJSON struct {
	Principal string `json:"principal"`
	Operation string `json:"operation"`
	Resource  string `json:"resource"`
	Deny      bool   `json:"deny"`
	ClientIP  string `json:"from,omitempty"`
	// NeverMatchesReason is the reason why a stored ACL has no effect.
	NeverMatchesReason string `json:"never_matches,omitempty"`
}

func newACLJSON(r *multiraftv1.AccessRule) *aclJSON {
	if r == nil {
		return nil
	}
	return &aclJSON{
		r.GetPrincipal(), r.GetOperation(), aclspec.FormatResource(r), r.GetDeny(), r.GetHost(), r.GetNeverMatches(),
	}
}

func newACLListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "list [PRINCIPAL]",
		Short: "List ACLs, printed as mrctl commands that would recreate them",
		Long: `List ACLs, printed as mrctl commands that would recreate them.

An ACL that never matches is printed as a shell comment with the reason, so that running
the output cannot grant access that the ACL does not grant now.`,
		Example: cli.FormatExamples(
			"mrctl acl list",
			"mrctl acl list User:billing",
		),
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			principal := ""
			if len(args) > 0 {
				principal = args[0]
			}
			if len(args) > 0 && !strings.HasPrefix(principal, "Group:") {
				principal = "User:" + strings.TrimPrefix(principal, "User:")
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				rules, err := c.ListRules(ctx, principal)
				if err != nil {
					return err
				}

				lines := make([]*aclJSON, 0, len(rules))
				for _, r := range rules {
					lines = append(lines, newACLJSON(r))
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), lines, func(w io.Writer) {
					for _, r := range rules {
						if r.GetNeverMatches() == "" {
							fmt.Fprintf(w, "mrctl acl %s\n", strings.Join(aclToCommandArgs(r), "\t"))
						}
					}

					for _, r := range rules {
						if why := r.GetNeverMatches(); why != "" {
							fmt.Fprintf(w, "# mrctl acl %s # never matches: %s\n", formatACL(r),
								usertext.Printable(why))
						}
					}
				})
			})
		},
	}
}

func newACLAddCommand(
	o *cli.Options, verb, short string, newACL func(user, operation, resource string) *multiraftv1.AccessRule,
) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:               verb + " PRINCIPAL OPERATION RESOURCE [--from IP|CIDR]",
		Short:             short,
		Long:              short + ".\n\n" + aclSyntaxHelp,
		Example:           cli.FormatExamples("mrctl acl " + verb + " User:billing read 'topic:orders.*'"),
		Args:              cobra.ExactArgs(3),
		ValidArgsFunction: completeACLArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			rule, err := aclspec.Parse(args, from, newACL)
			if err != nil {
				return err
			}
			if err := accessspec.CheckResourceName(rule); err != nil && !o.AsGiven {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ChangeRules(ctx, []*multiraftv1.AccessRule{rule}, nil)
				if err != nil {
					return err
				}

				status := "added"
				if resp.GetAdded() == 0 {
					status = "there already"
				}

				warnIfPrincipalSuspicious(ctx, o, c, rule)
				return aclChangeResult{ChangedCount: resp.GetAdded()}.print(o, cmd, status, formatACL(rule))
			})
		},
	}

	cmd.Flags().StringVar(&from, "from", "", "apply the ACL only to clients at this `IP` address, "+
		"or in a CIDR range such as 10.0.0.0/8 (default: any address)")
	return cmd
}

// warnIfPrincipalSuspicious prints a warning if the principal of a new ACL is probably not what the
// operator meant. That is the case if User:* would admit anonymous clients, or if the named user
// does not exist.
func warnIfPrincipalSuspicious(ctx context.Context, o *cli.Options, c *client.Client, rule *multiraftv1.AccessRule) {
	// The ACL has been added, so a failure here must not fail the command.
	users, err := c.ListUsers(ctx)
	if warning := accessspec.AnonymousWarning(rule, users); warning != "" {
		fmt.Fprintln(o.Stderr, "mrctl: warning: "+warning)
	}
	if note := accessspec.UnknownUserNote(rule, users); note != "" && err == nil {
		fmt.Fprintln(o.Stderr, "mrctl: note: "+note)
	}
}

// aclChangeResult is the JSON output of the commands that add and remove ACLs.
type aclChangeResult struct {
	ChangedCount uint32     `json:"changed"` // number of ACLs added or removed
	Removed      []*aclJSON `json:"removed,omitempty"`
}

func (v aclChangeResult) print(o *cli.Options, cmd *cobra.Command, status string, aclTexts ...string) error {
	return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
		fmt.Fprintln(w, "RULE\tSTATUS")
		for _, text := range aclTexts {
			fmt.Fprintf(w, "%s\t%s\n", text, status)
		}
	})
}

// aclRemoveFlags holds the flags of "mrctl acl remove".
type aclRemoveFlags struct {
	clientIP                        string
	allow, deny, matchNameLiterally bool
}

// selectACL returns the ACL that the arguments and flags describe. Removing a deny ACL grants access, so that
// must be asked for.
func (f aclRemoveFlags) selectACL(args []string) (*multiraftv1.AccessRule, error) {
	if len(args) == 4 {
		f.allow = f.allow || args[0] == "allow"
		f.deny = f.deny || args[0] == "deny"
		args = args[1:]
	}
	if f.allow && f.deny {
		return nil, cli.UsageError(errors.New("allow contradicts deny; remove one ACL at a time"))
	}

	rule, err := aclspec.Parse(args, f.clientIP, client.Allow)
	if err != nil {
		return nil, err
	}

	rule.Deny = f.deny
	if f.matchNameLiterally {
		aclspec.MakeLiteral(rule)
	}
	return rule, nil
}

func newACLRemoveCommand(o *cli.Options) *cobra.Command {
	var flags aclRemoveFlags
	cmd := &cobra.Command{
		Use:   "remove PRINCIPAL OPERATION RESOURCE [--allow | --deny] [--from IP|CIDR]",
		Short: "Remove an ACL",
		Long: `Remove the allow ACL that matches the arguments. To remove a deny ACL, use --deny, or
write deny before PRINCIPAL as "mrctl acl list" does.

` + aclSyntaxHelp,
		Example: cli.FormatExamples(
			"mrctl acl remove User:billing read 'topic:orders.*'",
			"mrctl acl remove --deny User:billing read topic:orders.secret",
		),
		Args: func(cmd *cobra.Command, args []string) error {
			return cobra.ExactArgs(3)(cmd, stripAllowOrDeny(args))
		},
		ValidArgsFunction: completeACLArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			rule, err := flags.selectACL(args)
			if err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.RemoveRules(ctx, []*multiraftv1.AccessRule{rule})
				if err == nil && resp.GetRemoved() == 0 {
					err = errors.New("no matching ACL to remove; a deny ACL needs --deny. " +
						"To see the existing ACLs, run mrctl acl list")
				}
				if err != nil {
					return err
				}

				result := aclChangeResult{ChangedCount: resp.GetRemoved()}
				texts := []string(nil)
				for _, r := range resp.GetRemovedRules() {
					result.Removed = append(result.Removed, newACLJSON(r))
					texts = append(texts, formatACL(r))
				}

				return result.print(o, cmd, "removed", texts...)
			})
		},
	}

	cmd.Flags().StringVar(&flags.clientIP, "from", "",
		"remove the ACL that applies only to clients at this `IP` address or CIDR range")
	cmd.Flags().BoolVar(&flags.allow, "allow", false, "remove an allow ACL, which is the default")
	cmd.Flags().BoolVar(&flags.deny, "deny", false, "remove a deny ACL")
	cmd.Flags().BoolVar(&flags.matchNameLiterally, "literal", false,
		"treat a trailing * as part of the resource name, as in a LITERAL ACL from a Kafka tool")
	return cmd
}

func stripAllowOrDeny(args []string) []string {
	if len(args) > 0 && (args[0] == "allow" || args[0] == "deny") {
		return args[1:]
	}
	return args
}

// ACLExplanation is the JSON output of "mrctl acl explain".
type ACLExplanation struct {
	Allowed              bool     `json:"allowed"`
	MatchingACL          *aclJSON `json:"rule"` // the deciding ACL; null if none matches
	IsSuperUser          bool     `json:"admin"`
	AuthorizationEnabled bool     `json:"authorization"`
}

func newACLExplainCommand(o *cli.Options) *cobra.Command {
	var from string
	var memberOf []string
	cmd := &cobra.Command{
		Use:   "explain PRINCIPAL OPERATION RESOURCE [--from IP] [--member-of GROUP,...]",
		Short: "Show which ACL allows or denies an operation; exit with code 10 if denied",
		Long: `Check whether a principal may perform an operation, and show the ACL that allows or
denies it. The command exits with code 10 if the operation is denied. The check
evaluates the ACLs even when authorization is disabled.

` + aclSyntaxHelp,
		Example:           cli.FormatExamples("mrctl acl explain User:billing read topic:orders.eu"),
		Args:              cobra.ExactArgs(3),
		ValidArgsFunction: completeACLArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			asked, err := aclspec.Parse(args, from, client.Allow)
			if err != nil {
				return err
			}

			// Take the resource name as typed: "acl explain" treats a trailing * as part of the
			// name, not as a prefix match.
			_, name, _ := strings.Cut(args[2], ":")
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ExplainAccess(ctx, &multiraftv1.ExplainAccessRequest{
					Principal: asked.GetPrincipal(),
					Operation: asked.GetOperation(),
					Kind:      asked.GetKind(),
					Name:      name,
					Host:      from,
					MemberOf:  accessspec.GroupNames(memberOf),
				})
				if err != nil {
					return err
				}

				v := ACLExplanation{
					resp.GetAllowed(), newACLJSON(resp.GetRule()), resp.GetAdmin(), resp.GetAuthorization(),
				}
				if err := o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintln(w, formatAccessDecision(asked, resp))
				}); err != nil {
					return err
				}

				if !resp.GetAuthorization() {
					fmt.Fprintln(o.Stderr,
						"mrctl: authorization is disabled, so ACLs are not enforced and every client has full access")
				}
				if !resp.GetAllowed() {
					return cli.ErrCheckFailed
				}
				return nil
			})
		},
	}

	cmd.Flags().StringVar(&from, "from", "",
		"check access for a client at this `IP` address (default: ignore IP-specific ACLs)")
	cmd.Flags().StringSliceVar(&memberOf, "member-of", nil,
		"check access for a token with these `groups`, besides those in the user's record")
	return cmd
}

func formatAccessDecision(request *multiraftv1.AccessRule, resp *multiraftv1.ExplainAccessResponse) string {
	may, decided := "may", "allowed"
	if !resp.GetAllowed() {
		may, decided = "may not", "denied"
	}

	prefix := fmt.Sprintf("%s %s %s %s: ", request.GetPrincipal(), may, request.GetOperation(),
		aclspec.FormatResource(request))
	switch {
	case resp.GetAdmin():
		return prefix + "the user is a super user (--admins) and needs no ACL"
	case resp.GetAuthenticationRequired():
		return prefix + "the cluster requires authentication"
	case resp.GetRule() != nil:
		return prefix + decided + " by the ACL [" + formatACL(resp.GetRule()) + "]"
	}

	return prefix + "no ACL allows the operation. To allow it, run: mrctl acl " + formatACL(request)
}
