package registryclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

const (

	// The default ports of the first node. Each further node on a machine adds 1.
	firstClientPort = 7071
	firstHTTPPort   = 7091
	localNodesMax   = 9
)

// Config describes the connection to a registry.
type Config struct {
	URL            string
	TLS            *tls.Config
	User, Password string
	Timeout        time.Duration // for each request
}

// BindFlag defines --registry.
func BindFlag(flags *pflag.FlagSet, registryURL *string) {
	flags.StringVar(registryURL, "registry", "", "`URL` of the schema registry, such as http://node1:7091/registry; "+
		"the default is the first node of --addr (environment "+cliutil.RegistryEnv+")")
}

// Open returns a client for this cluster's registry, with the global TLS and login flags.
func Open(ctx context.Context, o *cli.Options, registryURL string) (_ *Client, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}

	cfg := Config{User: o.Login.User, Timeout: o.Timeout}
	cfg.TLS, err = o.TLSConfig()
	if err != nil {
		return nil, err
	}

	cfg.URL = cmp.Or(registryURL, os.Getenv(cliutil.RegistryEnv), defaultURL(o.NodeAddrs, cfg.TLS != nil))
	if cfg.URL == "" {
		return nil, cli.UsageError(errors.New(
			"cannot derive the registry's URL from --addr; use --registry or set " + cliutil.RegistryEnv))
	}

	cfg.Password, err = o.LoginPassword(ctx)
	if err != nil {
		return nil, err
	}
	return New(cfg)
}

// defaultURL returns "" unless the first node has a default port. A guess could reach the registry
// of another cluster, where the same IDs mean other schemas.
func defaultURL(nodeAddrs string, usesTLS bool) string {
	first, _, _ := strings.Cut(nodeAddrs, ",")
	node := url.URL{Scheme: "http", Host: strings.TrimSpace(first), Path: "/registry"}
	port, err := strconv.Atoi(node.Port())
	if err != nil || port < firstClientPort || port >= firstClientPort+localNodesMax {
		return ""
	}

	node.Host = net.JoinHostPort(node.Hostname(), strconv.Itoa(port-firstClientPort+firstHTTPPort))
	if usesTLS {
		node.Scheme = "https"
	}
	return node.String()
}

// New returns a client without connecting. Its errors omit the URL, which may contain a password.
func New(cfg Config) (*Client, error) {
	u, err := url.Parse(cfg.URL)
	switch {
	case strings.Contains(cfg.URL, "@"):
		err = errors.New("a registry URL must not contain credentials; use the flags for the user and password file")
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(cfg.URL, "?#,"):
		err = errors.New("invalid registry URL; pass one URL, such as http://node1:7091/registry")
	case cfg.User != "" && u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback():
		err = fmt.Errorf("cannot send a password to %s without TLS; use an https URL", u.Host)
	}
	if err != nil {
		return nil, cli.UsageError(err)
	}

	cfg.URL = strings.TrimRight(cfg.URL, "/")
	return &Client{cfg, &http.Transport{TLSClientConfig: cfg.TLS}}, nil
}
