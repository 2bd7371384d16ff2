package schema

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/schemafile"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
)

func newRegisterCommand(o *options) *cobra.Command {
	var typeName string
	var references []string
	var isDryRun bool
	cmd := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Register an Avro, Protobuf or JSON schema as the next version of a subject",
		Example: cli.FormatExamples(
			"mrctl schema register orders-value order.avsc --dry-run",
			"mrctl schema register orders-value order.proto --reference money.proto=money:1",
		),
		Args: cobra.ExactArgs(2),
		RunE: o.withClient(func(ctx context.Context, args []string) error {
			request, err := schemafile.Load(args[1], typeName)
			if errors.Is(err, schemafile.ErrUnknownType) {
				return cli.UsageError(fmt.Errorf("%w; use --type avro, protobuf or json", err))
			}
			if err != nil {
				return err
			}

			request.References, err = schemafile.ParseReferences(references)
			if err != nil {
				return cli.UsageError(err)
			}
			if isDryRun {
				return o.checkCompatibility(ctx, args[0], request)
			}
			return o.register(ctx, args[0], request)
		}),
	}

	f := cmd.Flags()
	f.StringVar(&typeName, "type", "", "schema `type`: avro, protobuf or json; by default, inferred from the file")
	f.StringArrayVar(&references, "reference", nil,
		"`NAME=SUBJECT:VERSION` of a schema that FILE refers to as NAME; can be repeated")
	f.BoolVar(&isDryRun, "dry-run", false, "register nothing, and exit with 1 if the schema is invalid or incompatible")
	return cmd
}

// post registers a schema, and prints the registry's warnings under a label.
func (o *options) post(ctx context.Context, subject string, request registry.Request, label string) (int, error) {
	id, warnings, err := o.client.Register(ctx, subject, request)
	for _, warning := range warnings {
		fmt.Fprintf(o.Stderr, "mrctl: %s: %s\n", label, usertext.Printable(warning))
	}
	return id, err
}

func (o *options) register(ctx context.Context, subject string, request registry.Request) error {
	id, err := o.post(ctx, subject, request, "warning")
	if err != nil {
		return err
	}

	stored, err := o.client.LookUp(ctx, subject, request)
	if err != nil {
		return fmt.Errorf("the schema is registered with ID %d, but looking up its version failed: %w", id, err)
	}

	return o.printResult(map[string]any{"subject": subject, "version": stored.Version, "id": stored.ID},
		"the schema is version %d of subject %q, with ID %d", stored.Version, subject, stored.ID)
}

func (o *options) checkCompatibility(ctx context.Context, subject string, request registry.Request) error {
	response, err := o.client.CheckCompatibility(ctx, subject, request)
	if err != nil {
		return err
	}

	if response.IsCompatible || o.OutputFormat == "json" {
		err := o.printResult(map[string]any{
			"subject":    subject,
			"compatible": response.IsCompatible,
			"reasons":    output.EmptyIfNil(response.Reasons),
		}, "the schema is compatible with subject %q; nothing was registered", subject)
		if err != nil || response.IsCompatible {
			return err
		}
	}

	return fmt.Errorf("the schema is incompatible with subject %q:\n  %s",
		subject, strings.Join(response.Reasons, "\n  "))
}
