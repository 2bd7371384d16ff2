package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestConfigAdminsKeepDistinguishedNames(t *testing.T) {
	for _, want := range [][]string{
		{"User:root", "Group:ops"},
		{"User:CN=root,OU=ops,O=Shop", "User:ada"},
		{"User:ada", "User:CN=root, O=urn:shop", "Group:CN=ops,DC=shop", "User:CN=other"},
		{`User:CN=root,O=Shop\, Inc.`, "User:ada"},
		{`User:CN=root,O="Shop, Inc., EU",C=DE`, "User:ada"},
		{`User:CN=a\"b\\`, `User:SHOP\`, "User:ada"},
	} {
		file := minimalConfig + "admins: ['" + strings.Join(want, "', '") + "']\n"
		for _, sources := range []configSources{
			{file: []byte(minimalConfig), args: []string{"--admins", strings.Join(want, ", ")}},
			{file: []byte(file)},
		} {
			if cfg, err := sources.load(t); err != nil || !slices.Equal(cfg.Admins, want) {
				t.Errorf("load(%s %q) = admins %q, %v, want %q", sources.file, sources.args, cfg.Admins, err, want)
			}
		}
	}

	for _, list := range []string{"User:root,O=Shop", "User:CN=root,ada", "CN=root,O=Shop", "Group:", "Group:*"} {
		_, err := configSources{file: []byte(minimalConfig), args: []string{"--admins", list}}.load(t)
		if !strings.Contains(fmt.Sprint(err), "User:NAME or Group:NAME") {
			t.Errorf("load(--admins %s) = %v, want an error that shows the form of a principal", list, err)
		}
	}
}

func TestConfigRejectsUnmatchableAdmins(t *testing.T) {
	for _, test := range []struct{ list, want string }{
		{"User:CN=root,O=Shop;User:CN=b", "separates them with commas"},
		{"User:root;User:ada", "separates them with commas"},
		{"Group:ops; User:ada", "separates them with commas"},
		{"User:ada,User:/CN=root", "slashes"},
		{"User:subject=CN=root,O=Shop", "label subject="},
	} {
		_, err := configSources{file: []byte(minimalConfig), args: []string{"--admins", test.list}}.load(t)
		if text := fmt.Sprint(err); !strings.Contains(text, "--admins") || !strings.Contains(text, test.want) {
			t.Errorf("load(--admins %s) = %v, want the error %q", test.list, err, test.want)
		}
	}
}

func TestConfigRejectsInvalidOIDCSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("secret", []byte("hunter2-hunter2-hunter2\n"), 0o600))
	must(t, os.WriteFile("short", []byte("hunter2\n"), 0o600))
	valid := strings.Fields(`--oauth-keys=https://login.test/keys --oauth-issuer=https://login.test
		--oauth-audience=log --console-url=https://console.test --oidc-client-id=console
		--oidc-client-secret-file=secret`)

	for _, test := range []struct{ flags, want string }{
		{"", ""},
		{"--console-url=https://console.test:8443/", ""},
		{"--console-url=http://127.0.0.1:7090", ""},
		{"--console-url=", "must be set together"},
		{"--oidc-client-id=", "must be set together"},
		{"--oidc-client-secret-file=", "must be set together"},
		{"--oauth-keys= --oauth-issuer= --oauth-audience=", "require --oauth-keys"},
		{"--console-url=http://console.test", "want an https:// URL"},
		{"--console-url=console.test", "want an https:// URL"},
		{"--console-url=https://console.test/oidc/callback", "without a path"},
		{"--console-url=https://console.test:port", "want an https:// URL"},
		{"--oauth-issuer=login", "the provider's https:// URL"},
		{"--oidc-client-id=log", "must differ from --oauth-audience"},
		{"--oidc-client-secret-file=short", "at least 16 bytes"},
		{"--oidc-client-secret-file=missing", "no such file"},
	} {
		args := slices.Concat(valid, strings.Fields(test.flags))
		_, err := configSources{file: []byte(minimalConfig), args: args}.load(t)
		if text := fmt.Sprint(err); (err == nil) != (test.want == "") || !strings.Contains(text, test.want) ||
			strings.Contains(text, "hunter2") {
			t.Errorf("load(%s) = %v, want the error %q without the secret", test.flags, err, test.want)
		}
	}
}
