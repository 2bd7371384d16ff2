package schema

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
)

type options struct {
	*cli.Options
	registryURL string
	client      *registryclient.Client // set while a subcommand runs
}

// NewCommand returns the "mrctl schema" command.
func NewCommand(global *cli.Options) *cobra.Command {
	o := &options{Options: global}
	cmd := &cobra.Command{
		Use:     "schema",
		Short:   "Manage the schemas in the schema registry",
		Example: cli.FormatExamples("mrctl schema list", "mrctl schema register orders-value order.avsc"),
		Args:    cobra.NoArgs,
		RunE:    cli.RequireSubcommand,
	}

	registryclient.BindFlag(cmd.PersistentFlags(), &o.registryURL)
	cmd.AddCommand(newListCommand(o), newShowCommand(o), newRegisterCommand(o), newDeleteCommand(o),
		newCompatibilityCommand(o), newModeCommand(o), newImportCommand(o))
	return cmd
}

func (o *options) withClient(run func(context.Context, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) (err error) {
		if slices.Contains(args, "") { // an empty subject would select the global settings
			return cli.UsageError(errors.New("an argument is empty"))
		}

		o.client, err = registryclient.Open(cmd.Context(), o.Options, o.registryURL)
		if err != nil {
			return err
		}
		defer o.client.Close()

		return run(cmd.Context(), args)
	}
}

// printResult prints the fields with -o json, and otherwise one line of text.
func (o *options) printResult(fields map[string]any, format string, args ...any) error {
	return o.PrintJSONOrText(o.Stdout, fields, func(w io.Writer) { fmt.Fprintf(w, format+"\n", args...) })
}
