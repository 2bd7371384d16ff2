package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// rackOptions holds the flags of "mrctl kubernetes rack".
type rackOptions struct {
	label      string
	basePath   string
	outputPath string
}

func newRackCommand(o *cli.Options) *cobra.Command {
	var r rackOptions
	cmd := &cobra.Command{
		Use:     "rack MACHINE --write FILE",
		Short:   "Write a configuration file whose rack is a label of a Kubernetes node",
		Example: cli.FormatExamples("mrctl kubernetes rack worker-1 --write /etc/multiraftd/multiraftd.yaml"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := newInClusterClient(o.Timeout)
			if err != nil {
				return err
			}
			return r.writeConfig(cmd.Context(), api, args[0])
		},
	}

	cmd.Flags().StringVar(&r.label, "label", "topology.kubernetes.io/zone", "`name` of the label that holds the rack")
	cmd.Flags().StringVar(&r.basePath, "base", "", "configuration `file` whose settings are copied")
	cmd.Flags().StringVar(&r.outputPath, "write", "", "configuration `file` to write")
	cliutil.RequireFlags(cmd, "write")
	return cmd
}

func (r rackOptions) writeConfig(ctx context.Context, api *apiClient, machine string) error {
	var node struct{ Metadata objectMeta }
	if err := api.call(ctx, http.MethodGet, "/api/v1/nodes/"+url.PathEscape(machine), nil, &node); err != nil {
		return err
	}

	rack := node.Metadata.Labels[r.label]
	if rack == "" {
		return fmt.Errorf("cannot determine the rack: the Kubernetes node %s has no label %s; "+
			"add the label, or change the Helm value zones.nodeLabel", machine, r.label)
	}

	// A JSON string is a valid YAML scalar.
	quoted, err := json.Marshal(rack)
	if err != nil {
		return err
	}

	config := fmt.Appendf(nil, "rack: %s\n", quoted)
	if r.basePath != "" {
		base, err := usertext.ReadFile(r.basePath)
		if err != nil {
			return err
		}
		config = append(config, base...)
	}

	return os.WriteFile(r.outputPath, config, 0o644)
}
