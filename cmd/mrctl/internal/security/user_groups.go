package security

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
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
			groups, err := parseGroupLists(args[1:])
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

// parseGroupLists splits each argument as a flag with a list would.
func parseGroupLists(args []string) ([]string, error) {
	r := csv.NewReader(strings.NewReader(strings.Join(args, "\n")))
	r.FieldsPerRecord, r.TrimLeadingSpace = -1, true
	lists, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("invalid list of groups: %w", err)
	}
	return groupNames(slices.Concat(lists...)), nil
}

// groupNames removes white space and the prefix Group: from each name, and omits empty names.
func groupNames(typed []string) (names []string) {
	for _, text := range typed {
		if name := strings.TrimPrefix(strings.TrimSpace(text), "Group:"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

func formatGroups(groups []string) string { return output.DashIfEmpty(strings.Join(groups, ",")) }
