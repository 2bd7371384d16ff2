package awscredentials

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStaticLoadsKeysOrFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	text := "# mine\n[default]\naws_access_key_id = AK\r\naws_secret_access_key=a+b/c=\n\n[ profile other ]\n" +
		"AWS_ACCESS_KEY_ID=other\naws_secret_access_key = \"s\" # old\naws_session_token = t ; new\n" +
		"credential_process = /bin/false x\n[minio]\naws_access_key_id = 'a #b' # c\n" +
		"aws_secret_access_key = pass#word;1 2 ;old\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		config   Static
		want     Keys
		wantText string
	}{
		{Static{Keys: Keys{"a", "b", "c"}, File: file},
			Keys{"a", "b", "c"}, ""},
		{Static{File: file}, Keys{"AK", "a+b/c=", ""}, ""},
		{Static{File: file, Profile: "other"}, Keys{"other", "s", "t"}, ""},
		{Static{File: file, Profile: "minio"}, Keys{"a #b", "pass#word;1 2", ""}, ""},
		{Static{File: file, Profile: "third"}, Keys{}, "under [third]"},
		{Static{File: file + "x"}, Keys{}, "no such file"},
		{Static{Keys: Keys{AccessKeyID: "a"}}, Keys{}, "is set; set both"},
		{Static{}, Keys{}, "no AWS credentials file"},
	} {
		got, err := tt.config.load()
		if got != tt.want || (err == nil) != (tt.wantText == "") ||
			err != nil && !strings.Contains(err.Error(), tt.wantText) {
			t.Errorf("load(%+v) = %+v, %v, want %+v and error text %q",
				tt.config, got, err, tt.want, tt.wantText)
		}
	}
}

func FuzzParseCredentialsFile(f *testing.F) {
	f.Add("[default]\naws_access_key_id = AK\naws_secret_access_key=s", "default")
	f.Add("[", "")
	f.Fuzz(func(t *testing.T, file, profile string) {
		k := parseCredentialsFile(file, profile)
		if !strings.Contains(file, k.AccessKeyID) || !strings.Contains(file, k.SecretKey) ||
			!strings.Contains(file, k.SessionToken) {
			t.Errorf("parseCredentialsFile() = %+v, want only values that occur in the file", k)
		}
	})
}
