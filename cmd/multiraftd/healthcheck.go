package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
)

const (
	healthCheckTimeout   = 4 * time.Second
	healthReasonBytesMax = 4 << 10
	// mainProcessArgsFile has the arguments of a container's main process, each followed by a zero byte.
	mainProcessArgsFile = "/proc/1/cmdline"
)

func healthCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "healthcheck [URL]",
		Short: "Probe a node over HTTP, for the health check of a container",
		Long: "Request URL, and exit with 0 if the status is 200 and with 1 otherwise.\n\n" +
			"Without a URL, probe the main process of the container. For multiraftd dev, the probe is /readyz.\n" +
			"For multiraftd start, it is /livez, because an orchestrator may hide an unhealthy container from\n" +
			"the other nodes, which it needs to become ready. A process without a fixed HTTP port passes.",
		Args: cobra.ArbitraryArgs,
		Example: `  # In a container of the multiraftd image.
  multiraftd healthcheck

  # Require a node of a cluster to be ready.
  multiraftd healthcheck http://127.0.0.1:7090/readyz`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 || len(args) == 1 && !strings.Contains(args[0], "://") {
				return &node.UsageError{Faults: []string{"want one URL, such as http://127.0.0.1:7090/readyz, or none"}}
			}
			if len(args) == 1 {
				return probe(cmd.Context(), args[0])
			}

			text, err := os.ReadFile(mainProcessArgsFile)
			if err != nil {
				return fmt.Errorf("cannot find the main process of the container: %w; pass a URL instead", err)
			}

			url, err := probeURLOf(strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00"))
			if err != nil {
				return err
			}
			if url == "" {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "the main process is running, and has no HTTP port to probe")
				return err
			}
			return probe(cmd.Context(), url)
		},
	}
}

// probeURLOf returns the URL to probe for the process with the given arguments, or "" if there is
// none. The arguments may start with an init program. That process has this one's environment.
func probeURLOf(args []string) (string, error) {
	i := slices.IndexFunc(args, func(arg string) bool {
		return filepath.Base(arg) == "multiraftd" || filepath.Base(arg) == "mrctl"
	})
	if i < 0 {
		return "", errors.New("process 1 is not multiraftd, so this is not a container of its image; pass a URL")
	}
	if filepath.Base(args[i]) == "mrctl" {
		return "", nil
	}

	cmd, flags, err := newRootCommand().Find(args[i+1:])
	if err == nil {
		err = cmd.ParseFlags(flags)
	}
	if err != nil {
		return "", fmt.Errorf("cannot parse the arguments of the main process: %w", err)
	}

	var addr, path string
	switch cmd.Name() {
	case "dev":
		options, err := loadDevOptions(cmd.Flags())
		if err != nil {
			return "", errors.New(err.Error()) // a usage error would exit with 2, which Docker reserves
		}
		addr, path = options.settings.Text("http-addr"), "/readyz"
	case "start":
		// The running node has accepted its settings. A later edit of its file is no reason to fail.
		settings, _, _ := collectSettings(cmd.Flags())
		addr, path = settings.Text("http-addr"), "/livez"
	}

	if _, port := splitHostPort(addr); port == 0 {
		return "", nil
	}
	return "http://" + localAddr(addr) + path, nil
}

func probe(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	// The default transport would use the container's HTTP_PROXY.
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}

	reason, err := io.ReadAll(io.LimitReader(resp.Body, healthReasonBytesMax))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s: %s", url, resp.Status, usertext.Printable(strings.TrimSpace(string(reason))))
	}
	return nil
}
