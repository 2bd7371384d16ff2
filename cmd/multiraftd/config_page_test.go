package main

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// configDocIntro is the introduction of docs/configuration.md. A Go raw string cannot contain
// backticks, so the text uses ' in their place.
const configDocIntro = `# Configuration

This page lists every setting of 'multiraftd start'. ['multiraftd dev'](testing-applications.md#multiraftd-dev) takes the same settings. 'make gen' generates this page from the code.

## Sources and precedence

Each setting can be given as a flag, as an environment variable or in a YAML file. Flags override environment variables, and environment variables override the file.

| Source | Example |
|---|---|
| Flag | '--data-dir /data' |
| Environment variable | 'MULTIRAFT_DATA_DIR=/data' |
| YAML file given by '--config' | 'data-dir: /data' |

A node reads its settings at startup and on a [reload](#reloading). It refuses to start if an environment variable begins with 'MULTIRAFT_' but is not a setting of 'multiraftd' or 'mrctl'.

## Value formats

- Sizes are a number of bytes with an optional unit: '4MiB', '4Mi' as in Kubernetes, '500MB', '1000'. A one-letter unit, as in '2G', is rejected because it could mean 'GB' or 'GiB'.
- Durations need a unit: '500ms', '90m', '7d', '7 days'.
- List values are separated by commas. In the configuration file, you can write a list value as a YAML list instead.
- A '~' at the start of a path stands for the home directory.
- A node does not expand variables such as '${ZONE}' in a value. To take a value from the environment, set the environment variable of that setting, such as 'MULTIRAFT_RACK'.

## Validation

'config check' reports every problem in a configuration, with the file and line where the problem occurs. 'config show' prints the effective value and the source of every setting.

'''sh
multiraftd config check --config /etc/multiraftd/multiraftd.yaml
multiraftd config show --config /etc/multiraftd/multiraftd.yaml
'''

'config check' also fails for a value that is valid but probably a mistake, because it has quotes, white space at its start or end, an invisible character or an unexpanded variable. Such a value is accepted if it is the path of an existing file or directory, or if you set 'as-given'. Otherwise 'multiraftd start', 'multiraftd dev' and a reload refuse it too. A node that last started with the same value only logs a warning, so that it can restart.

If all settings are valid, 'config check' also checks that the node could start on this machine. It checks the data directory, the listen addresses, the open file limit, and the files that the settings name. Run it as the user that runs the node, because the result depends on file permissions. It exits with code 2 if it finds a problem. To check the configuration of another machine, pass '--settings-only'.

'config check' changes no files and contacts no other node, but binds each listen address for a moment. You can run it while the node is running. It then treats the ports of that node as free, and does not open the stored data.

## Reloading

SIGHUP makes a running node read its configuration file again. Flags and environment variables keep their values, and still override the file.

'''sh
systemctl reload multiraftd    # without systemd: multiraftd reload PID --config FILE
'''

| Changed setting | Effect of a reload |
|---|---|
| 'admins', 'finalize-after', 'log-level' | Applies immediately, including to open connections. |
| 'snapshot-rate', 'compaction-rate' | Applies immediately, including to snapshots and compactions that are in progress. |
| The path of a certificate, key or CA file | Applies to new connections. However, if the same reload also adds or removes a setting for a certificate, key or CA file, none of the new paths applies until a restart. |
| Any other setting | Needs a restart. Each reload logs 'a changed setting needs a restart' with the name of the setting, but not its value. |

A reload ends with the log message 'reloaded the configuration'. If the configuration file or a certificate is invalid, nothing changes, and the node logs 'cannot reload the configuration' with the cause. These messages appear at every log level.

'systemctl reload' first runs ['config check'](#validation), and fails if the check finds a problem. It then runs 'multiraftd reload', which sends SIGHUP and waits up to 30 seconds for the result. That command fails if the node rejects the configuration, or if a changed setting needs a restart. In the second case, the other changes apply.

'config check' does not see the flags of the running node. If you add flags to 'ExecStart' in the systemd unit, add the same flags to the 'config check' command in 'ExecReload', so that it checks the settings that the node uses. Of those flags, 'multiraftd reload' needs only '--data-dir'.

If a node receives SIGHUP while it is starting, it postpones the reload until it has opened its stored data and become a cluster member. A stopping node ignores SIGHUP.

Closing a terminal also sends SIGHUP. 'multiraftd start' treats that signal as a reload, so it keeps running when you close its terminal. In contrast, 'multiraftd dev' stops cleanly when you close its terminal, unless you started it with 'nohup'.
`

// configDocSections lists the sections of docs/configuration.md in order, with the settings in
// each section.
var configDocSections = []struct{ title, settings string }{
	{"Node and cluster membership", "config data-dir node-id bootstrap bootstrap-or-join join rack as-given"},
	{"Listeners", "client-addr advertise-client peer-addr advertise-peer http-addr http-hosts"},
	{"Kafka protocol", "kafka-addr advertise-kafka kafka-auto-create initial-rebalance-delay"},
	{"Kafka listener security", "kafka-tls kafka-tls-cert kafka-tls-key kafka-tls-ca kafka-tls-client-auth kafka-sasl"},
	{"Replication and failover",
		"election-timeout replace-after rebalance-after finalize-after snapshot-rate shutdown-wait on-storage-failure"},
	{"Resource limits", "memory record-bytes-max client-connections-max compaction-rate seal-after " +
		"erase-deadline producer-expiry"},
	{"Tiered storage",
		"remote-storage remote-verify-after s3-endpoint s3-region s3-credentials s3-role s3-addressing " +
			"s3-ca s3-sse s3-sse-kms-key s3-storage-class " +
			"azure-endpoint azure-credentials azure-workload-identity azure-access-tier"},
	{"Logging and tracing", "log-level log-format otlp-endpoint trace-ratio"},
	{"TLS",
		"client-tls-cert client-tls-key client-tls-ca peer-tls-cert peer-tls-key peer-tls-ca tls-optional insecure"},
	{"Authentication and authorization", "authorization admins user password-file audit-log http-open metrics-open"},
	{"OAuth", "oauth-keys oauth-keys-ca oauth-keys-token-file oauth-issuer oauth-audience oauth-client-ids " +
		"oauth-accept-id-tokens oauth-user-claim oauth-groups-claim oauth-extra-issuers " +
		"console-url oidc-client-id oidc-client-secret-file oidc-scopes"},
}

// flagUsageToSentence turns the help text of a flag into a sentence.
func flagUsageToSentence(usage string) string {
	usage = strings.ReplaceAll(usage, "`", "")
	if !strings.HasSuffix(usage, "...") {
		usage += "."
	}
	return strings.ToUpper(usage[:1]) + usage[1:]
}

func generateConfigDoc() []byte {
	b := bytes.NewBufferString(strings.ReplaceAll(configDocIntro, "'", "`"))
	for _, section := range configDocSections {
		fmt.Fprintf(b, "\n## %s\n", section.title)
		for name := range strings.FieldsSeq(section.settings) {
			s := findSetting(name)
			fmt.Fprintf(b, "\n### `%s`\n\n%s", name, flagUsageToSentence(s.flagUsage))
			if s.defaultValue != "" {
				fmt.Fprintf(b, " Default: `%s`.", s.defaultValue)
			}
			fmt.Fprintf(b, "\n\n%s\n", s.docsDescription)
		}
	}
	return b.Bytes()
}

func TestConfigSectionsListEverySettingOnce(t *testing.T) {
	var got, want []string
	for _, section := range configDocSections {
		got = append(got, strings.Fields(section.settings)...)
	}

	for _, s := range allSettings {
		want = append(want, s.name)
	}

	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("configDocSections lists\n%v, want\n%v", got, want)
	}
}

func TestDocsConfigurationIsCurrent(t *testing.T) {
	const page = "../../docs/configuration.md"
	want := generateConfigDoc()
	if *updateDocs {
		must(t, os.WriteFile(page, want, 0o644))
	}

	have, err := os.ReadFile(page)
	must(t, err)
	if !bytes.Equal(have, want) {
		t.Errorf("%s is out of date: run make gen and commit the result", page)
	}
}
