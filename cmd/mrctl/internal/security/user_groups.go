package security

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/accessspec"
)

func newUserGroupsCommand(o *cli.Options) *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "groups NAME (GROUP,... | --none)",
		Short: "Replace the groups of a user",
		Long: `Replace the groups of a user. The ACLs for Group:GROUP then apply to the user, however it
logs in. These groups are unrelated to consumer groups. "mrctl user list" shows them.

Put a group name that contains a comma in double quotes.`,
		Example: cli.FormatExamples("mrctl user groups billing payments,audit", "mrctl user groups billing --none"),
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			groups, err := accessspec.ParseGroups(strings.Join(args[1:], "\n"))
			if err == nil && none != (len(groups) == 0) {
				err = errors.New("give either the user's groups or --none")
			}
			if err != nil {
				return cli.UsageError(err)
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.SetUserGroups(ctx, args[0], groups); err != nil {
					return err
				}

				result := struct {
					Name   string   `json:"name"`
					Groups []string `json:"member_of"`
				}{args[0], output.EmptyIfNil(groups)}
				return o.PrintJSONOrText(cmd.OutOrStdout(), result, func(w io.Writer) {
					fmt.Fprintf(w, "USER\tMEMBER-OF\n%s\t%s\n", args[0], formatGroups(groups))
				})
			})
		},
	}

	cmd.Flags().BoolVar(&none, "none", false, "remove the user from all groups")
	return cmd
}

func formatGroups(groups []string) string { return output.DashIfEmpty(strings.Join(groups, ",")) }
