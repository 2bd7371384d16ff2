package main

import (
	"fmt"
	"io"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/buildinfo"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// version is set by the build: -ldflags "-X main.version=v1.2.3".
var version = ""

func versionString() string { return buildinfo.Version(version) }

func formatVersionLine(version string) string {
	return fmt.Sprintf("mrctl %s (%s)\n", version, runtime.Version())
}

func newVersionCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the mrctl version",
		Example: cli.FormatExamples("mrctl version"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Validate(); err != nil {
				return err
			}

			v := struct {
				Version string `json:"version"`
				Go      string `json:"go"`
			}{versionString(), runtime.Version()}
			return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
				fmt.Fprint(w, formatVersionLine(v.Version))
			})
		},
	}
}
