package schema

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/registry"
)

func newModeCommand(o *options) *cobra.Command {
	var subject string
	var isForced bool
	cmd := &cobra.Command{
		Use:   "mode [MODE]",
		Short: "Show or set the mode of the registry, or of one subject",
		Long: `Show or set the mode of the registry, or of one subject.

MODE is READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.`,
		Example: cli.FormatExamples("mrctl schema mode", "mrctl schema mode READWRITE"),
		Args:    cobra.MaximumNArgs(1),
		RunE: o.withClient(func(ctx context.Context, args []string) error {
			return o.showOrSetMode(ctx, subject, isForced, args)
		}),
	}

	cmd.Flags().StringVar(&subject, "subject", "", "use the mode of the subject with this `name`")
	cmd.Flags().BoolVar(&isForced, "force", false, "enter IMPORT mode although schemas exist")
	return cmd
}

func (o *options) showOrSetMode(ctx context.Context, subject string, isForced bool, args []string) (err error) {
	var response struct{ Mode string }
	if path := registryclient.ModePath(subject); len(args) == 0 {
		err = o.client.Get(ctx, path+"?defaultToGlobal=true", &response)
	} else {
		path += fmt.Sprint("?force=", isForced)
		err = o.client.Change(ctx, http.MethodPut, path, map[string]string{"mode": args[0]}, &response)
	}
	if registry.CodeOf(err) == registry.InvalidMode {
		return cli.UsageError(err)
	}
	if err != nil {
		return err
	}

	return o.printResult(map[string]any{"subject": subject, "mode": response.Mode},
		"the mode of %s is %s", describeScope(subject), response.Mode)
}
