package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// A certificate is renewed when less than half of its validity period is left.
const (
	nodeCertValidity = 365 * 24 * time.Hour
	caValidity       = 10 * nodeCertValidity
)

// bootstrapPods is the number of pods that create a cluster.
const bootstrapPods = 3

// secretGenerator runs "mrctl kubernetes secrets". The chart's templates cannot generate the secrets,
// because Argo CD and "helm template" render them without knowing which Secrets exist.
type secretGenerator struct {
	api *apiClient
	out io.Writer

	setName        string
	passwordSecret string
	caSecret       string
	tlsSecret      string
	caConfigMap    string
	caPath         string
	hosts          []string
	nodeIDs        uint64
}

func newSecretsCommand(o *cli.Options) *cobra.Command {
	var g secretGenerator
	cmd := &cobra.Command{
		Use:   "secrets STATEFULSET",
		Short: "Generate the Secrets of a new cluster, and renew its certificates",
		Long: `Generate the Secrets of a new cluster, and renew its certificates.

The command never replaces a password or the key of a CA, and refuses to generate either
for an existing cluster. It renews a certificate when half of its validity period is over,
and the nodes' certificate also when its names change.`,
		Example: cli.FormatExamples("mrctl kubernetes secrets multiraftd --password-secret multiraftd-admin"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if g.caConfigMap != "" && g.caSecret == "" && g.caPath == "" {
				return cli.UsageError(errors.New("--ca-config-map requires --ca-secret or --ca-file"))
			}

			g.setName = args[0]
			g.out = cmd.OutOrStdout()
			g.api, err = newInClusterClient(o.Timeout)
			if err != nil {
				return err
			}
			return g.run(cmd.Context(), time.Now())
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&g.passwordSecret, "password-secret", "", "`name` of the Secret for the super user's password")
	flags.StringVar(&g.caSecret, "ca-secret", "", "`name` of the Secret for the CA and its key")
	flags.StringVar(&g.tlsSecret, "tls-secret", "", "`name` of the Secret for the nodes' certificate")
	flags.StringArrayVar(&g.hosts, "host", nil, "host `name` or IP address in the nodes' certificate; repeatable")
	flags.Uint64Var(&g.nodeIDs, "node-ids", 200, "highest node `ID` in the nodes' certificate")
	flags.StringVar(&g.caConfigMap, "ca-config-map", "", "`name` of the ConfigMap that publishes the CA certificate")
	flags.StringVar(&g.caPath, "ca-file", "", "`file` with the CA certificate to publish, instead of --ca-secret")
	cmd.MarkFlagsRequiredTogether("ca-secret", "tls-secret", "host")
	cmd.MarkFlagsMutuallyExclusive("ca-secret", "ca-file")
	return cmd
}

// run writes the nodes' certificate after the password and the CA. No node starts without that
// certificate, so a run that was interrupted can be repeated.
func (g *secretGenerator) run(ctx context.Context, now time.Time) (err error) {
	if g.passwordSecret != "" {
		_, err := g.getOrGenerate(ctx, g.passwordSecret, func() (map[string][]byte, error) {
			return map[string][]byte{"password": []byte(rand.Text())}, nil
		})
		if err != nil {
			return err
		}
	}

	var caCert []byte
	switch {
	case g.caSecret != "":
		caCert, err = g.updateCertificates(ctx, now)
	case g.caPath != "":
		caCert, err = usertext.ReadFile(g.caPath)
	}
	if err != nil || g.caConfigMap == "" {
		return err
	}

	published, err := getDataObject[string](ctx, g.api, "configmaps", g.caConfigMap)
	if err != nil || published.Data["ca.crt"] == string(caCert) {
		return err
	}
	return published.write(ctx, g, map[string]string{"ca.crt": string(caCert)})
}

// getOrGenerate returns a Secret. If the Secret is missing and the cluster is new, it first creates it.
func (g *secretGenerator) getOrGenerate(
	ctx context.Context, name string, generate func() (map[string][]byte, error),
) (*secret, error) {
	s, err := getSecret(ctx, g.api, name)
	if err != nil || s.exists() {
		return s, err
	}
	if err := g.checkClusterIsNew(ctx, name); err != nil {
		return nil, err
	}

	data, err := generate()
	if err != nil {
		return nil, err
	}
	return s, s.write(ctx, g, data)
}

func (g *secretGenerator) checkClusterIsNew(ctx context.Context, missingSecret string) error {
	if g.tlsSecret != "" {
		s, err := getSecret(ctx, g.api, g.tlsSecret)
		if err != nil {
			return err
		}
		if s.exists() {
			return existingClusterError(missingSecret, "its nodes have a certificate in the Secret "+g.tlsSecret)
		}
	}

	pods, err := g.api.getPods(ctx, g.setName, bootstrapPods)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(pods, func(p *pod) bool { return p.Status.Phase == "Running" }) {
		return existingClusterError(missingSecret, "its nodes are running")
	}
	return nil
}

func existingClusterError(missingSecret, evidence string) error {
	return fmt.Errorf("cannot generate the Secret %s, because the cluster is not new: %s. "+
		"If the cluster runs without TLS, set the value insecure: true. If it has Secrets of its own, name them "+
		"under tls and auth.admin. If the Secret was deleted, see \"Generated secrets\" in docs/kubernetes.md",
		missingSecret, evidence)
}

// updateCertificates creates or renews the CA and the nodes' certificate, and returns the CA certificate.
func (g *secretGenerator) updateCertificates(ctx context.Context, now time.Time) ([]byte, error) {
	stored, err := g.getOrGenerate(ctx, g.caSecret, func() (map[string][]byte, error) {
		_, pair, err := issue.NewAuthority(now.Add(caValidity))
		return map[string][]byte{"ca.crt": pair.Cert, "ca.key": pair.Key}, err
	})
	if err != nil {
		return nil, err
	}

	caCert := stored.Data["ca.crt"]
	ca, err := issue.ParseAuthority(issue.Pair{Cert: caCert, Key: stored.Data["ca.key"]})
	if err != nil {
		return nil, fmt.Errorf("load ca.crt and ca.key from the Secret %s: %w", g.caSecret, err)
	}

	if ca.Until().Sub(now) < caValidity/2 {
		caCert, err = ca.Renew(now.Add(caValidity))
		if err != nil {
			return nil, fmt.Errorf("renew the CA in the Secret %s: %w", g.caSecret, err)
		}
		if err := stored.write(ctx, g, map[string][]byte{"ca.crt": caCert}); err != nil {
			return nil, err
		}
	}

	nodes, err := getSecret(ctx, g.api, g.tlsSecret)
	if err != nil || bytes.Equal(nodes.Data["ca.crt"], caCert) && g.isCurrent(nodes, now) {
		return caCert, err
	}

	pair, err := ca.Nodes(g.nodeIDs, g.hosts, now.Add(nodeCertValidity))
	if err != nil {
		return nil, fmt.Errorf("issue the nodes' certificate: %w", err)
	}
	return caCert, nodes.write(ctx, g, map[string][]byte{"ca.crt": caCert, "tls.crt": pair.Cert, "tls.key": pair.Key})
}

// isCurrent reports whether the nodes' certificate has the requested names and is not due for renewal.
func (g *secretGenerator) isCurrent(nodes *secret, now time.Time) bool {
	pair, err := tls.X509KeyPair(nodes.Data["tls.crt"], nodes.Data["tls.key"])
	if err != nil {
		return false
	}

	cert := pair.Leaf
	return cert.NotAfter.Sub(now) >= nodeCertValidity/2 && uint64(len(cert.URIs)) == g.nodeIDs &&
		slices.Equal(sortedHosts(cert), slices.Sorted(slices.Values(g.hosts)))
}

func sortedHosts(cert *x509.Certificate) []string {
	hosts := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		hosts = append(hosts, ip.String())
	}

	slices.Sort(hosts)
	return hosts
}

// dataObject is a ConfigMap if V is string, and a Secret if V is []byte.
type dataObject[V string | []byte] struct {
	Metadata objectMeta
	Data     map[string]V

	resource string
}

type secret = dataObject[[]byte]

func getSecret(ctx context.Context, api *apiClient, name string) (*secret, error) {
	return getDataObject[[]byte](ctx, api, "secrets", name)
}

// getDataObject returns an empty object if none of that name exists.
func getDataObject[V string | []byte](
	ctx context.Context, api *apiClient, resource, name string,
) (*dataObject[V], error) {
	o := &dataObject[V]{Metadata: objectMeta{Name: name}, resource: resource}
	err := api.call(ctx, http.MethodGet, api.corePath(resource)+"/"+url.PathEscape(name), nil, o)
	if err != nil && !hasStatus(err, http.StatusNotFound) {
		return nil, err
	}
	return o, nil
}

func (o *dataObject[V]) exists() bool { return o.Metadata.ResourceVersion != "" }

// write creates the object or sets some of its keys. It fails if another run has written the object since
// it was read. The object gets no owner, so that neither Helm nor Argo CD deletes it.
func (o *dataObject[V]) write(ctx context.Context, g *secretGenerator, data map[string]V) error {
	method, path, verb := http.MethodPost, g.api.corePath(o.resource), "created"
	labels := map[string]string{"app.kubernetes.io/name": g.setName}
	metadata := map[string]any{"name": o.Metadata.Name, "labels": labels}
	if o.exists() {
		method, path, verb = http.MethodPatch, path+"/"+url.PathEscape(o.Metadata.Name), "updated"
		metadata = map[string]any{"resourceVersion": o.Metadata.ResourceVersion}
	}

	if err := g.api.call(ctx, method, path, map[string]any{"metadata": metadata, "data": data}, o); err != nil {
		return err
	}
	fmt.Fprintf(g.out, "%s %s/%s\n", verb, o.resource, o.Metadata.Name)
	return nil
}
