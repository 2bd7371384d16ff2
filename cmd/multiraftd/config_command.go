package main

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/node"
)

func configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "config", Short: "Validate a configuration or show the effective settings", Args: cobra.NoArgs,
		RunE: requireSubcommand("multiraftd config needs a command: check or show"),
		Example: `  multiraftd config check --config /etc/multiraftd/multiraftd.yaml
  multiraftd config show --config /etc/multiraftd/multiraftd.yaml`,
	}
	cmd.AddCommand(configCheckCommand(), configShowCommand())
	return cmd
}

func configCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check --config FILE",
		Short: "Validate a configuration without starting the node",
		Long: "Validate a configuration without starting the node. The command reads the same flags,\n" +
			"environment variables and configuration file as multiraftd start. It reports every problem\n" +
			"together with its source, and exits with code 2 if there are any. It does not open the data\n" +
			"directory or any port.",
		Example: "  multiraftd config check --config /etc/multiraftd/multiraftd.yaml",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, _, err := loadConfig(cmd.Flags(), io.Discard); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "ok")
			return err
		},
	}
	defineStartFlags(cmd.Flags())
	return cmd
}

func configShowCommand() *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use: "show --config FILE",
		Example: `  multiraftd config show --config /etc/multiraftd/multiraftd.yaml
  multiraftd config show --config /etc/multiraftd/multiraftd.yaml --output json`,
		Short: "Print the effective value and the source of every setting",
		Long: "Print the effective value and the source of every setting. Flags override environment variables,\n" +
			"which override the configuration file, which overrides the defaults.\n\n" +
			"If the configuration is invalid, the command still prints the settings, then reports the\n" +
			"problems and exits with code 2.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return &node.UsageError{Faults: []string{fmt.Sprintf("-o must be text or json, not %q", output)}}
			}
			e, _, _ := collectSettings(cmd.Flags())
			if err := e.print(cmd.OutOrStdout(), output == "json"); err != nil {
				return err
			}
			_, _, err := loadConfig(cmd.Flags(), io.Discard)
			return err
		},
	}
	defineStartFlags(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	return cmd
}

// settingRow is one row in the output of "config show".
type settingRow struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"from"`
}

func (e mergedSettings) print(w io.Writer, asJSON bool) error {
	var all []settingRow
	for _, s := range allSettings {
		all = append(all, settingRow{s.name, e[s.name].text, e[s.name].source})
	}
	if asJSON {
		enc := json.NewEncoder(w)
		enc.SetEscapeHTML(false)
		return enc.Encode(all)
	}
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "KEY\tVALUE\tFROM")
	for _, s := range all {
		text := s.Value
		if text == "" {
			text = `""`
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", s.Key, text, s.Source)
	}
	return t.Flush()
}
