package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func newAuthorizationCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "authorization on|off",
		Short: "Enable or disable authorization for the cluster",
		Long: `Enable or disable authorization for the cluster.

With authorization enabled, a request is denied unless an ACL allows it. Enabling or
disabling authorization takes effect immediately, even on open connections. Before you
enable authorization, create users and ACLs, and check them with "mrctl acl explain".

To prevent a lockout, the cluster checks two conditions before it enables authorization.
Every node must be able to authenticate to the other nodes, and you must have permission
to disable authorization again.

Authorization alone does not reject clients without credentials: ACLs for User:* apply
to them too. See "mrctl cluster authentication".`,
		Example:   cli.FormatExamples("mrctl --user admin --password-file admin.password cluster authorization on"),
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"on", "off"},
		RunE: func(cmd *cobra.Command, args []string) error {
			on := args[0] == "on"
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.SetAuthorization(ctx, on); err != nil {
					return err
				}

				v := struct {
					Authorization bool `json:"authorization"`
				}{on}
				message := "Authorization is enabled. The cluster verified that every node can authenticate to the " +
					"other nodes, and that you have permission to disable authorization again."
				if !on {
					message = authorizationOffMessage(ctx, c)
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintln(w, message) })
			})
		},
	}
}

// authorizationOffMessage returns the message to print after authorization is disabled. A node
// started with "--authorization on" still enforces ACLs, whatever the cluster setting is.
func authorizationOffMessage(ctx context.Context, c *client.Client) string {
	if users, err := c.ListUsers(ctx); err == nil && users.GetAuthorization() {
		return "Authorization is disabled for the cluster, but nodes started with --authorization on still enforce " +
			"ACLs. Restart those nodes without the flag."
	}
	return "Authorization is disabled. Any client that can connect to a node has full access."
}

func newAuthenticationCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "authentication required|optional",
		Short: "Set whether clients must authenticate",
		Long: `Set whether clients must authenticate. "mrctl cluster status" shows the setting.

By default, authentication is optional: a client without credentials has the principal
User:ANONYMOUS, and ACLs for User:* apply to it. When authentication is required, nodes
reject such clients over gRPC, Kafka and HTTP, and end their open streams and Kafka
connections. Health probes need no credentials.

To require authentication, authorization must be enabled. To prevent a lockout, you and
every running node must be able to authenticate.`,
		Example: cli.FormatExamples(
			"mrctl --user admin --password-file admin.password cluster authentication required"),
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"required", "optional"},
		RunE: func(cmd *cobra.Command, args []string) error {
			required := args[0] == "required"
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.SetAuthenticationRequired(ctx, required); err != nil {
					return err
				}

				v := struct {
					AuthenticationRequired bool `json:"authentication_required"`
				}{required}
				message := "Authentication is required. Nodes reject clients without credentials."
				if !required {
					message = "Authentication is optional. ACLs for User:* and User:ANONYMOUS apply to clients " +
						"without credentials."
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintln(w, message) })
			})
		},
	}
}

func formatAuthentication(required bool) string {
	if required {
		return "required"
	}
	return "optional"
}
