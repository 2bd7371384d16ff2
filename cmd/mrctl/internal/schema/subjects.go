package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/schemafile"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

func newListCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the subjects",
		Example: cli.FormatExamples("mrctl schema list --registry http://node1:7091/registry"),
		Args:    cobra.NoArgs,
		RunE: o.withClient(func(ctx context.Context, _ []string) error {
			var subjects []string
			if err := o.client.Get(ctx, "/subjects", &subjects); err != nil {
				return err
			}

			return o.PrintJSONOrText(o.Stdout, output.EmptyIfNil(subjects), func(w io.Writer) {
				for _, subject := range subjects {
					fmt.Fprintln(w, usertext.Printable(subject))
				}
			})
		}),
	}
}

// bindVersionFlag rejects an explicit 0, which would otherwise delete a whole subject.
func bindVersionFlag(cmd *cobra.Command, number *int, usage string) {
	cmd.Flags().IntVar(number, "version", 0, usage)
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if cmd.Flags().Changed("version") && *number < 1 {
			return cli.UsageError(errors.New("--version must be at least 1"))
		}
		return nil
	}
}

func newShowCommand(o *options) *cobra.Command {
	var number int
	cmd := &cobra.Command{
		Use:     "show SUBJECT",
		Short:   "Print a schema, with its version, ID and references on stderr",
		Example: cli.FormatExamples("mrctl schema show orders-value --version 1 > order.avsc"),
		Args:    cobra.ExactArgs(1),
		RunE: o.withClient(func(ctx context.Context, args []string) error {
			return o.show(ctx, args[0], cmp.Or(number, registry.Latest))
		}),
	}

	bindVersionFlag(cmd, &number, "show this version instead of the latest")
	return cmd
}

func (o *options) show(ctx context.Context, subject string, number int) error {
	v := registry.Request{Type: schema.Avro}
	if err := o.client.Get(ctx, registryclient.VersionPath(subject, number), &v); err != nil {
		return err
	}
	if o.OutputFormat == "json" {
		return o.PrintJSONOrText(o.Stdout, map[string]any{
			"subject":    subject,
			"version":    v.Version,
			"id":         v.ID,
			"type":       v.Type,
			"references": output.EmptyIfNil(v.References),
			"schema":     v.Text,
		}, nil)
	}

	fmt.Fprintf(o.Stderr, "subject %q, version %d, ID %d, %s\n", subject, v.Version, v.ID, v.Type)
	for _, ref := range v.References {
		fmt.Fprintf(o.Stderr, "reference %q: subject %q, version %d\n", ref.Name, ref.Subject, ref.Version)
	}

	text := strings.TrimSpace(schemafile.NormalizeLineEndings(v.Text))
	_, err := fmt.Fprintln(o.Stdout, usertext.PrintableLines(text))
	return err
}

func newDeleteCommand(o *options) *cobra.Command {
	var number int
	var isPermanent bool
	cmd := &cobra.Command{
		Use:     "delete SUBJECT",
		Short:   "Delete a subject or a version; its records stay decodable unless you pass --now",
		Example: cli.FormatExamples("mrctl schema delete orders-value --version 1"),
		Args:    cobra.ExactArgs(1),
		RunE: o.withClient(func(ctx context.Context, args []string) error {
			return o.delete(ctx, args[0], number, isPermanent)
		}),
	}

	bindVersionFlag(cmd, &number, "delete only this version")
	cmd.Flags().BoolVar(&isPermanent, "now", false, "delete permanently; consumers can no longer fetch the schemas")
	return cmd
}

func (o *options) delete(ctx context.Context, subject string, number int, isPermanent bool) error {
	deleted := []int{number}
	path := registryclient.VersionPath(subject, number)
	var response any
	if number == 0 {
		path = registryclient.SubjectPath(subject)
		response = &deleted
	}

	action := "soft-deleted"
	err := o.client.Change(ctx, http.MethodDelete, path, nil, response)
	if isAlreadySoftDeleted(err) && !isPermanent {
		return fmt.Errorf("cannot delete from subject %q: already soft-deleted; --now deletes permanently", subject)
	}
	if isPermanent && (err == nil || isAlreadySoftDeleted(err)) {
		action = "permanently deleted"
		err = o.client.Change(ctx, http.MethodDelete, path+"?permanent=true", nil, response)
	}
	if err != nil {
		return err
	}

	return o.printResult(map[string]any{"subject": subject, "versions": deleted, "permanent": isPermanent},
		"%s versions %v of subject %q", action, deleted, subject)
}

func isAlreadySoftDeleted(err error) bool {
	code := registry.CodeOf(err)
	return code == registry.SubjectSoftDeleted || code == registry.VersionSoftDeleted
}
