package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// fileSizesAndModTimes returns the size and modification time of everything under dir, by path.
func fileSizesAndModTimes(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			all[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return all
}

// This test runs on the real clock, because "config check" inspects real files and ports.
func TestConfigCheckPredictsStartFailures(t *testing.T) {
	testkit.Integration(t)
	t.Chdir(t.TempDir())
	peer := testkit.ReserveAddr(t)
	spare := testkit.ReserveAddr(t)
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, busy.Close()) }()

	stopped, err := node.Start(t.Context(), node.Config{
		ID:         1,
		DataDir:    "used",
		ClientAddr: "127.0.0.1:0",
		PeerAddr:   peer,
		Bootstrap:  map[raftcore.NodeID]string{1: peer},
	})
	must(t, err)
	must(t, stopped.Close())

	for _, file := range []string{
		"foreign/letter", "excluded/EXCLUDED-BY-RECOVERY", "newer/A-NEWER-MULTIRAFTD-WROTE-THIS",
	} {
		must(t, errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("9999\n"), 0o600)))
	}

	must(t, errors.Join(os.MkdirAll("unused/store", 0o700), os.WriteFile("node.yaml", fmt.Appendf(nil,
		"data-dir: new/data\nnode-id: 1\nclient-addr: 127.0.0.1:0\npeer-addr: %s\nbootstrap: 1=%[1]s\n", peer), 0o600)))
	before := fileSizesAndModTimes(t, ".")

	for args, want := range map[string]string{
		"":                                     "",
		"--data-dir=used":                      "",
		"--data-dir=used --bootstrap=":         "",
		"--audit-log=audit.log":                "",
		"--otlp-endpoint=http://" + spare:      "",
		"--audit-log=no/log --settings-only":   "",
		"--audit-log=no/log":                   "--audit-log: cannot create no/log: its directory does not exist",
		"--audit-log=foreign":                  "is a directory",
		"--audit-log=new":                      "overlaps the data directory",
		"--audit-log=used/log --data-dir=used": "overlaps the data directory",
		"--data-dir=node.yaml":                 "not a directory",
		"--data-dir=node.yaml/data":            "not a directory",
		"--data-dir=foreign":                   `unexpected file "letter"`,
		"--data-dir=excluded":                  "excluded it",
		"--data-dir=newer":                     "9999",
		"--bootstrap=":                         "--data-dir (node.yaml:1): the data directory is empty",
		"--bootstrap= --data-dir=unused":       "the data directory is empty",
		"--bootstrap= --join=" + spare: "multiraftd: " +
			"--node-id (node.yaml:2) 1 cannot be combined with --join",
		"--data-dir=used --bootstrap= --node-id=2":                 "belongs to node 1",
		"--data-dir=used --bootstrap=1=" + peer + ",2=" + spare:    "was created with --bootstrap",
		"--http-addr=" + busy.Addr().String():                      "--http-addr: listen tcp",
		"--kafka-addr=" + busy.Addr().String():                     "--kafka-addr: listen tcp",
		"--http-addr=" + peer:                                      "uses the same port as --peer-addr",
		"--kafka-addr=" + spare + "," + spare:                      "uses the same port as --kafka-addr",
		"--client-connections-max=2000000000":                      "open file limit",
		"--client-tls-cert=no.crt --client-tls-key=no.key":         "no.crt",
		"--user=u --password-file=no.pw":                           "no.pw",
		"--oauth-keys=no.json --oauth-issuer=i --oauth-audience=a": "no.json",
		"--memory=2G": "ambiguous unit G: use GB",
	} {
		code, _, stderr := runCommand(t,
			append([]string{"config", "check", "--config=node.yaml"}, strings.Fields(args)...)...)
		if want == "" && code != exitOK || want != "" && (code != exitUsage || !strings.Contains(stderr, want)) {
			t.Errorf("config check %s: exit code %d, stderr %q, want usage error %q (exitOK if empty)",
				args, code, stderr, want)
		}
	}

	if after := fileSizesAndModTimes(t, "."); !maps.Equal(before, after) {
		t.Errorf("files after config check = %v, want unchanged %v", after, before)
	}
}

func TestConfigCheckReadsS3Credentials(t *testing.T) {
	t.Chdir(t.TempDir())
	peer := testkit.ReserveAddr(t)
	args := strings.Fields("config check --data-dir data --node-id 1 --client-addr 127.0.0.1:0 --peer-addr " + peer +
		" --bootstrap 1=" + peer + " --remote-storage s3://logs --s3-endpoint http://" + peer + " --s3-credentials key")

	_, err := runWithStdin(t, "", args...)
	wantErrorContaining(t, err, "read the object store credentials")
	_, err = runWithStdin(t, "", append(args, "--settings-only")...)
	must(t, err)

	must(t, os.WriteFile("key", []byte("[default]\naws_access_key_id=a\naws_secret_access_key=b\n"), 0o600))
	_, err = runWithStdin(t, "", args...)
	must(t, err)
}
