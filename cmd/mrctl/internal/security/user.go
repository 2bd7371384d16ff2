package security

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewUserCommand returns the "mrctl user" command.
func NewUserCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "user",
		Short: "Manage users, passwords, groups and quotas",
		Example: cli.FormatExamples(
			"mrctl user create billing --read 'orders.*' --group billing",
			"mrctl user list",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newUserCreateCommand(o), newUserListCommand(o), newUserDeleteCommand(o), newUserPasswordCommand(o),
		newUserQuotaCommand(o), newUserGroupsCommand(o), newUserSignOutCommand(o))
	return cmd
}

// userChangeResult is the output of "mrctl user create" and "mrctl user password".
type userChangeResult struct {
	Name           string   `json:"name"`
	ACLs           []string `json:"rules,omitempty"`    // the ACLs created with the user
	Password       string   `json:"password,omitempty"` // set only if mrctl generated the password
	AlreadyExisted bool     `json:"existed,omitempty"`  // the user already existed (--if-not-exists)
	statusMessage  string
}

// print prints the result. In text format, a generated password is the only line on stdout, so that
// it can be redirected to a file for --password-file.
func (u *userChangeResult) print(o *cli.Options, cmd *cobra.Command) error {
	if u.Password != "" && o.OutputFormat == "text" {
		fmt.Fprintf(o.Stderr, "%s: %s; save the generated password, which cannot be shown again:\n",
			u.Name, u.statusMessage)
	}

	return o.PrintJSONOrText(cmd.OutOrStdout(), u, func(w io.Writer) {
		if u.Password != "" {
			fmt.Fprintln(w, u.Password)
			return
		}
		fmt.Fprintf(w, "USER\tSTATUS\n%s\t%s\n", u.Name, u.statusMessage)
	})
}

// reportFailure returns err. It first prints a generated password that the cluster may have stored,
// because the user could otherwise be locked out.
func (u *userChangeResult) reportFailure(o *cli.Options, cmd *cobra.Command, err error) error {
	if u.Password == "" || !errors.Is(err, client.OutcomeUnknown) {
		return err
	}

	u.statusMessage = "outcome unknown"
	return errors.Join(err, u.print(o, cmd))
}

func newUserCreateCommand(o *cli.Options) *cobra.Command {
	password := passwordSource{options: o}
	var ifNotExists bool
	patterns := map[string]*[]string{"read": {}, "write": {}, "group": {}}
	cmd := &cobra.Command{
		Use:   "create NAME [--read PATTERN] [--write PATTERN] [--group PATTERN] [--generate] [--if-not-exists]",
		Short: "Create a user and grant access to topics and consumer groups",
		Long: `Create a user, and optionally grant access to topics and consumer groups.

A PATTERN is a name, or a prefix followed by *, such as 'orders.*'. --read, --write and
--group can be repeated. To consume as a member of a consumer group, a user needs both
--read and --group. Use "mrctl acl" to grant other permissions or to revoke permissions.
To put the user into a group of users, such as a team, run "mrctl user groups".

mrctl prompts for the new password unless you pass --new-password-file, --generate or
--certificate. Only salted SCRAM credentials are sent to the cluster, not the new
password.`,
		Example: cli.FormatExamples(
			"mrctl user create billing --read 'orders.*' --group 'billing.*' --generate > billing.password",
			"mrctl user create shop --write orders --new-password-file shop.password --user admin "+
				"--password-file admin.password",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rules := append(newAllowACLs(args[0], "read", "topic", *patterns["read"]),
				newAllowACLs(args[0], "write", "topic", *patterns["write"])...)
			rules = append(rules, newAllowACLs(args[0], "read", "group", *patterns["group"])...)
			for _, rule := range rules {
				if err := accessspec.CheckResourceName(rule); err != nil && !o.AsGiven {
					return err
				}
			}

			return createUser(o, cmd, args[0], &password, rules, ifNotExists)
		},
	}

	cmd.Flags().StringArrayVar(patterns["read"], "read", nil,
		"allow the user to consume from topics that match this `pattern`")
	cmd.Flags().StringArrayVar(patterns["write"], "write", nil,
		"allow the user to produce to topics that match this `pattern`")
	cmd.Flags().StringArrayVar(patterns["group"], "group", nil,
		"allow the user to join the consumer groups and queues that match this `pattern`")
	cmd.Flags().BoolVar(&password.usesCertificate, "certificate", false,
		"create a user that authenticates with a client certificate for NAME instead of a password (see "+
			"mrctl cert client)")
	cmd.Flags().BoolVar(&ifNotExists, "if-not-exists", false,
		"succeed without changing the password or ACLs if the user already exists")
	password.defineFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("certificate", newPasswordFileFlagName)
	cmd.MarkFlagsMutuallyExclusive("certificate", "generate")

	// With --generate, a script saves stdout as the password. With --if-not-exists and an existing
	// user, stdout would be a status table, which the script would mistake for the password.
	cmd.MarkFlagsMutuallyExclusive("if-not-exists", "generate")
	return cmd
}

func newAllowACLs(user, operation, resourceKind string, patterns []string) (acls []*multiraftv1.AccessRule) {
	for _, p := range patterns {
		acls = append(acls, client.Allow(user, operation, resourceKind+":"+p))
	}
	return acls
}

func createUser(
	o *cli.Options,
	cmd *cobra.Command,
	name string,
	source *passwordSource,
	acls []*multiraftv1.AccessRule,
	ifNotExists bool,
) error {
	if err := o.Validate(); err != nil {
		return err
	}

	user := &userChangeResult{Name: name, statusMessage: "created"}
	for _, r := range acls {
		user.ACLs = append(user.ACLs, formatACL(r))
	}

	password, generated, err := source.newPassword(cmd, name)
	if err != nil {
		return err
	}
	if generated {
		user.Password = password
	}

	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		if err := c.CreateUser(ctx, name, password, acls...); ifNotExists && errors.Is(err, client.UserExists) {
			user = &userChangeResult{Name: name, AlreadyExisted: true, statusMessage: "exists"}
		} else if err != nil {
			return user.reportFailure(o, cmd, err)
		}
		return user.print(o, cmd)
	})
}

func newUserPasswordCommand(o *cli.Options) *cobra.Command {
	source := passwordSource{options: o}
	cmd := &cobra.Command{
		Use:   "password NAME [--generate]",
		Short: "Change a user's password",
		Long: `Change a user's password. Changing your own password requires no ACL if you have logged in
with it. With a certificate or a token, you need alter on the cluster.

Sessions that authenticated with the old password end within seconds of the change. To
avoid an outage, create a second user and switch your applications to that user before
you change the password.`,
		Example: cli.FormatExamples(
			"mrctl user password billing",
			"mrctl user password billing --new-password-file billing.password",
			"mrctl user password billing --generate > billing.password",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.Validate(); err != nil {
				return err
			}

			password, generated, err := source.newPassword(cmd, args[0])
			if err != nil {
				return err
			}

			user := &userChangeResult{Name: args[0], statusMessage: "password changed"}
			if generated {
				user.Password = password
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.SetPassword(ctx, args[0], password); err != nil {
					return user.reportFailure(o, cmd, err)
				}
				return user.print(o, cmd)
			})
		},
	}

	source.defineFlags(cmd)
	return cmd
}

type userSummary struct {
	Name           string   `json:"name"`
	SASLMechanisms []string `json:"mechanisms"` // empty for a user who logs in with a certificate
	ACLCount       uint32   `json:"rules"`
	Quota          quota    `json:"quota"`
	Groups         []string `json:"member_of,omitempty"`
}

func newUserListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List users with their authentication method, ACL count and quotas",
		Example: cli.FormatExamples("mrctl user list"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ListUsers(ctx)
				if err != nil {
					return err
				}
				if !resp.GetAuthorization() {
					fmt.Fprintln(o.Stderr, "mrctl: authorization is disabled, so every client has full access; "+
						"to enable it, run: mrctl cluster authorization on")
				}

				lines := make([]userSummary, 0, len(resp.GetUsers()))
				for _, u := range resp.GetUsers() {
					lines = append(lines, userSummary{
						u.GetName(), output.EmptyIfNil(u.GetMechanisms()), u.GetRules(),
						effectiveQuota(u.GetQuota(), resp.GetQuota()), u.GetGroups(),
					})
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), lines, func(w io.Writer) {
					fmt.Fprintln(w, "NAME\tLOGS-IN-WITH\tRULES\tAPPENDS\tREADS\tMEMBER-OF")
					for _, l := range lines {
						with := "password"
						if len(l.SASLMechanisms) == 0 {
							with = "certificate"
						}
						fmt.Fprintf(w, "%s\t%s\t%d\t%v\t%v\t%s\n", l.Name, with, l.ACLCount, l.Quota.ProduceLimit,
							l.Quota.ConsumeLimit, formatGroups(l.Groups))
					}
				})
			})
		},
	}
}

func newUserDeleteCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a user and the user's allow ACLs",
		Long: `Delete a user and the user's allow ACLs.

A certificate or a token can still have the user's name. The name therefore keeps its deny
ACLs, and gets those of the user's groups. "mrctl acl list NAME" shows them.

The cluster refuses to delete the last administrator who can log in.`,
		Example: cli.FormatExamples("mrctl user delete billing"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				rules, err := c.DeleteUser(ctx, args[0])
				if err != nil {
					return err
				}

				v := struct {
					Name  string `json:"name"`
					Rules uint32 `json:"rules"`
				}{args[0], rules}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintf(w, "USER\tSTATUS\tRULES\n%s\tdeleted\t%d\n", v.Name, v.Rules)
				})
			})
		},
	}
}
