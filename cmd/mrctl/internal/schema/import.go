package schema

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const importHelp = `Copy all schemas of another registry with their IDs and version numbers, including
soft-deleted versions, GUIDs and compatibility levels. A schema that cannot be parsed is
copied as it is, with a warning.

This cluster's registry is in IMPORT mode until an import has succeeded.
The import stops at an ID or version that has a different schema here. Repeat the command
to finish an interrupted import, or to copy newer versions.

The global login and TLS flags apply only to this cluster.`

type importOptions struct {
	*options
	sourceUser, sourcePasswordFile, sourceCA string
	excluded                                 []string
}

func newImportCommand(shared *options) *cobra.Command {
	o := &importOptions{options: shared}
	cmd := &cobra.Command{
		Use:     "import URL",
		Short:   "Copy the schemas of another registry, with the same IDs and versions",
		Long:    importHelp,
		Example: cli.FormatExamples("mrctl schema import http://old-registry:8081"),
		Args:    cobra.ExactArgs(1),
		RunE:    o.withClient(o.run),
	}

	f := cmd.Flags()
	f.StringArrayVar(&o.excluded, "exclude-subject", nil, "leave out the subject with this `name`; can be repeated")
	f.StringVar(&o.sourceUser, "source-user", "", "user `name` or API key for the source registry")
	f.StringVar(&o.sourcePasswordFile, "source-password-file", "", "`file` with the password for --source-user")
	f.StringVar(&o.sourceCA, "source-tls-ca", "",
		"PEM `file` with the source's CA certificate, instead of the system CAs")
	return cmd
}

func (o *importOptions) openSource(url string) (_ *registryclient.Client, err error) {
	if (o.sourceUser == "") != (o.sourcePasswordFile == "") {
		return nil, errors.New("--source-user and --source-password-file must be used together")
	}
	if err := cliutil.ExpandHomeInPaths(&o.sourceCA); err != nil {
		return nil, err
	}

	tlsConfig, problems := tlsfiles.ForClient(tlsfiles.Paths{CA: o.sourceCA}, "")
	if len(problems) > 0 {
		return nil, errors.New(strings.ReplaceAll(strings.Join(problems, "; "), "--tls-", "--source-tls-"))
	}
	if tlsConfig != nil {
		tlsConfig.MinVersion = tls.VersionTLS12 // other registries may lack TLS 1.3
	}

	cfg := registryclient.Config{URL: url, TLS: tlsConfig, User: o.sourceUser, Timeout: o.Timeout}
	if cfg.User != "" {
		cfg.Password, err = cliutil.ReadPasswordFile(o.sourcePasswordFile)
		if err != nil {
			return nil, err
		}
	}
	return registryclient.New(cfg)
}

func (o *importOptions) run(ctx context.Context, args []string) error {
	from, err := o.openSource(args[0])
	if err != nil {
		return cli.UsageError(err)
	}
	defer from.Close()

	source := &sourceSnapshot{
		client:      from,
		warnings:    o.Stderr,
		excluded:    o.excluded,
		byKey:       map[versionKey]*sourceVersion{},
		firstWithID: map[int32]*sourceVersion{},
	}
	if err := source.read(ctx); err != nil {
		return fmt.Errorf("cannot read the source registry: %w", err)
	}
	if err := o.inImportMode(ctx, source.lastID, func() error { return o.write(ctx, source) }); err != nil {
		return err
	}

	return o.printResult(map[string]any{"subjects": source.subjectCount, "versions": len(source.versions)},
		"import complete (subjects: %d, versions: %d)", source.subjectCount, len(source.versions))
}

// inImportMode sets the global mode, so that no producer takes an ID that the import needs. It
// refuses a read-only registry. The mode to restore is therefore always READWRITE, even if a killed
// import has left the mode at IMPORT.
func (o *importOptions) inImportMode(ctx context.Context, lastID int32, write func() error) error {
	var current registry.Fields
	if err := o.client.Get(ctx, "/mode", &current); err != nil {
		return err
	}
	if mode := current.Text("mode"); mode != "READWRITE" && mode != "IMPORT" {
		return fmt.Errorf("cannot import: the registry is in %s mode; run mrctl schema mode READWRITE", mode)
	}

	if err := o.setMode(ctx, "IMPORT", lastID); err != nil {
		return fmt.Errorf("%w; if mrctl schema mode shows IMPORT, %s", err, registry.ImportModeAdvice)
	}
	if err := write(); err != nil {
		return fmt.Errorf("%w; the registry stays in IMPORT mode, so that no producer takes a remaining ID. "+
			"To go on, %s", err, registry.ImportModeAdvice)
	}
	if err := o.setMode(ctx, "READWRITE", lastID); err != nil {
		return fmt.Errorf("cannot leave IMPORT mode: %w; repeat the import", err)
	}
	return nil
}

// setMode ignores an interrupt, so that both changes of the mode complete, in order.
func (o *importOptions) setMode(ctx context.Context, mode string, lastID int32) error {
	body := map[string]any{"mode": mode, "lastId": lastID}
	return o.client.Change(context.WithoutCancel(ctx), http.MethodPut, "/mode?force=true", body, nil)
}

func (o *importOptions) write(ctx context.Context, source *sourceSnapshot) error {
	for _, v := range source.versions {
		_, err := o.post(ctx, v.subject, v.request, v.String())
		if status := registry.CodeOf(err).HTTPStatus(); status == http.StatusUnprocessableEntity {
			return fmt.Errorf("the import stopped at %s: %w; %s leaves the subject out", v, err,
				usertext.Command("--exclude-subject %s", v.subject))
		}
		if err != nil {
			return fmt.Errorf("the import stopped at %s: %w", v, err)
		}
	}

	// A version can be deleted only after the versions that reference it.
	for _, v := range slices.Backward(source.versions) {
		if !v.isDeleted {
			continue
		}

		err := o.client.Change(ctx, http.MethodDelete, registryclient.VersionPath(v.subject, v.number), nil, nil)
		if registry.CodeOf(err) == registry.ReferenceExists {
			fmt.Fprintf(o.Stderr, "mrctl: %s is not soft-deleted here, because another version references it\n", v)
		} else if err != nil && !isAlreadySoftDeleted(err) {
			return fmt.Errorf("cannot soft-delete %s: %w", v, err)
		}
	}

	for _, config := range source.configs {
		err := o.client.Change(ctx, http.MethodPut, registryclient.ConfigPath(config.subject), config.settings, nil)
		if err != nil {
			return fmt.Errorf("cannot set the compatibility level of %s: %w", describeScope(config.subject), err)
		}
	}
	return nil
}
