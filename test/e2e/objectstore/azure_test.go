package objectstore

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/internal/objstore/azure"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	azureAccount = "account"
	azureURL     = "azure://" + azureAccount + "/" + bucket
)

var azureKey = base64.StdEncoding.EncodeToString([]byte(secretKey))

// azurite is Microsoft's emulator of Azure Blob Storage, on loopback, with one container.
type azurite struct {
	*objectStore
	endpoint, sasToken string
}

func startAzurite(t *testing.T) *azurite {
	bin := os.Getenv("S3_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-s3, which fetches Azurite and passes its path")
	}

	port, err := localcluster.FreePorts(1)
	testkit.Must(t, err)
	a := &azurite{objectStore: &objectStore{T: t, dir: t.TempDir(), basePort: port}}
	a.endpoint = a.url() + "/" + azureAccount

	cmd := exec.Command(filepath.Join(bin, "azurite", "node_modules", ".bin", "azurite-blob"),
		"--blobHost", "127.0.0.1", "--blobPort", fmt.Sprint(port), "--inMemoryPersistence", "--silent",
		"--disableTelemetry", "--skipApiVersionCheck")
	cmd.Dir = a.dir
	cmd.Env = append(os.Environ(), "AZURITE_ACCOUNTS="+azureAccount+":"+azureKey)
	a.process, err = localcluster.StartProcess(cmd, filepath.Join(a.dir, "log"))
	testkit.Must(t, err)
	t.Cleanup(a.stop)

	credential, err := container.NewSharedKeyCredential(azureAccount, azureKey)
	testkit.Must(t, err)
	client, err := container.NewClientWithSharedKeyCredential(a.endpoint+"/"+bucket, credential, nil)
	testkit.Must(t, err)
	a.waitUntil("Azurite creates a container", func() error {
		_, err := client.Create(t.Context(), nil)
		return err
	})

	signed, err := sas.BlobSignatureValues{
		Version: "2022-11-02", ContainerName: bucket, Permissions: "rwdl", ExpiryTime: time.Now().Add(time.Hour).UTC(),
	}.SignWithSharedKey(credential)
	testkit.Must(t, err)
	a.sasToken = signed.Encode()
	return a
}

func TestAzureContainerStoresFiles(t *testing.T) {
	a := startAzurite(t)
	for name, config := range map[string]azure.Config{"key": {AccountKey: azureKey}, "sas": {SASToken: a.sasToken}} {
		t.Run(name, func(t *testing.T) {
			config.URL, config.Endpoint, config.AccessTier = azureURL+"/"+name+" 100%", a.endpoint, "Cool"
			c, err := azure.Open(config)
			testkit.Must(t, err)
			checkAzureFiles(t, c)
			checkAzureErrors(t, c)
		})
	}

	wrong, err := azure.Open(azure.Config{URL: azureURL, Endpoint: a.endpoint, AccountKey: "d3Jvbmc="})
	testkit.Must(t, err)
	if err := wrong.Remove(t.Context(), "x"); !strings.Contains(fmt.Sprint(err), "status 403") {
		t.Errorf("Remove() with a wrong key = %v, want status 403", err)
	}
}

func checkAzureFiles(t *testing.T, c *azure.Container) {
	content := bytes.Repeat(tieredValue(1), 1000)
	sizes := []int{0, 10, 8 << 20, len(content)} // a block has 8 MiB
	for _, size := range sizes {
		name := fmt.Sprint("dir/", size)
		testkit.Must(t, c.Put(t.Context(), name, bytes.NewReader(content[:size])))

		body, gotSize, err := c.Get(t.Context(), name)
		testkit.Must(t, err)
		got, err := io.ReadAll(body)
		if err = errors.Join(err, body.Close()); err != nil || gotSize != int64(size) ||
			!bytes.Equal(got, content[:size]) {
			t.Errorf("Get(%s) = %d of %d bytes, %v, want the uploaded content", name, len(got), gotSize, err)
		}
	}

	files, err := c.List(t.Context())
	if err != nil || len(files) != len(sizes) || files[0].Name != "dir/0" || files[0].Modified.IsZero() {
		t.Errorf("List() = %v, %v, want %d files with times", files, err, len(sizes))
	}
	if got, err := c.ReadRange(t.Context(), "dir/10", 7, 3); err != nil || !bytes.Equal(got, content[7:10]) {
		t.Errorf("ReadRange(7, 3) = %q, %v, want %q", got, err, content[7:10])
	}
}

func checkAzureErrors(t *testing.T, c *azure.Container) {
	ctx := t.Context()
	readRange := func(offset, length int64) error {
		_, err := c.ReadRange(ctx, "file", offset, length)
		return err
	}

	for i, step := range []struct{ got, want error }{
		{c.Swap(ctx, "file", nil, []byte("one")), nil},
		{c.Swap(ctx, "file", nil, []byte("two")), backup.ErrChanged},
		{c.Swap(ctx, "file", []byte("two"), []byte("six")), backup.ErrChanged},
		{c.Swap(ctx, "file", []byte("one"), []byte("two")), nil},
		{readRange(1, 3), io.EOF},
		{readRange(5, 1), io.EOF},
		{c.Remove(ctx, "file"), nil},
		{c.Remove(ctx, "file"), nil},
		{readRange(0, 1), fs.ErrNotExist},
	} {
		if !errors.Is(step.got, step.want) {
			t.Errorf("step %d returned %v, want %v", i, step.got, step.want)
		}
	}
}

// The nodes use the account key, and mrctl uses a SAS token.
func TestAzureHoldsTieredTopicAndBackup(t *testing.T) {
	a := startAzurite(t)
	keyFile, sasFile := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "sas")
	testkit.Must(t, errors.Join(os.WriteFile(keyFile, []byte(azureKey), 0o600),
		os.WriteFile(sasFile, []byte(a.sasToken), 0o600)))

	r := &fixture{objectStore: a.objectStore, ctx: t.Context(), binDir: os.Getenv("S3_TEST_BIN")}
	r.cluster = r.newCluster("--remote-storage", azureURL+"/tiered", "--remote-verify-after", "1s",
		"--azure-endpoint", a.endpoint, "--azure-credentials", keyFile)
	r.mustRunMrctl(r.cluster, "topic", "create", "events", "--partitions", "1", "--local-retention", "1s",
		"--config", "segment.ms=1000")

	const count = 200
	var want strings.Builder
	for i := range count {
		fmt.Fprintf(&want, "%s\n", tieredValue(i))
	}
	produce := r.mrctlCommand(r.cluster, "produce", "events")
	produce.Stdin = strings.NewReader(want.String())
	testkit.Must(t, produce.Run())

	r.waitUntil("all records are remote", func() error {
		out := r.mustRunMrctl(r.cluster, "topic", "describe", "events", "-o", "json")
		if !strings.Contains(out, fmt.Sprint(`"remote_end":`, count)) {
			return errors.New(out)
		}
		return nil
	})
	r.mustRunMrctl(r.cluster, "remote", "verify", "events")

	location := []string{azureURL + "/nightly", "--azure-endpoint", a.endpoint, "--azure-credentials", sasFile}
	for range 2 {
		r.mustRunMrctl(r.cluster, append([]string{"backup", "--keep", "2"}, location...)...)
	}
	r.mustRunMrctl(r.cluster, append([]string{"backup", "verify"}, location...)...)
	r.mustRunMrctl(r.cluster, append([]string{"restore", "--topic", "events", "--as", "restored"}, location...)...)

	for _, topic := range []string{"events", "restored"} {
		if got := r.mustRunMrctl(r.cluster, "read", topic, "--print", "value"); got != want.String() {
			t.Errorf("read %d bytes of topic %s, want the %d bytes that were produced", len(got), topic, want.Len())
		}
	}

	other := r.newCluster()
	r.waitUntil("another cluster has rebuilt the topic from the container", func() error {
		topic := fmt.Sprint("rebuilt-", time.Now().UnixNano()) // an early attempt can find only some objects
		_, stderr, err := r.runMrctl(other, append([]string{"restore", "--from-remote", azureURL + "/tiered",
			"--topic", "events", "--as", topic}, location[1:]...)...)
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if got := r.mustRunMrctl(other, "read", topic, "--print", "value"); got != want.String() {
			return fmt.Errorf("read %d bytes, want %d", len(got), want.Len())
		}
		return nil
	})

	if log := r.cluster.LogTail(1); strings.Contains(log, azureKey) {
		t.Errorf("the log has the account key:\n%s", log)
	}
}
