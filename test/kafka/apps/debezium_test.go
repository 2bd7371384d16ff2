//go:build linux

package apps

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const changesTopic = "shop.public.customers"

// TestDebeziumWritesEachChangeOnce runs the Debezium connector of docs/connect.md, and kills each
// node in turn.
func TestDebeziumWritesEachChangeOnce(t *testing.T) {
	postgresDir := os.Getenv("APPS_TEST_POSTGRES")
	if postgresDir == "" {
		t.Skip("make test-debezium runs this")
	}

	dir := t.ArtifactDir()
	cluster, client := harness.StartCluster(t, dir)
	client.CreateTopic(t, changesTopic, partitionCount, nil)
	db := startPostgres(t, postgresDir, filepath.Join(dir, "postgres.log"))
	testkit.Must(t, db.run("postgres", "CREATE DATABASE shop"))
	testkit.Must(t, db.run("shop", "CREATE TABLE customers (id int PRIMARY KEY, name text);"+
		"INSERT INTO customers VALUES (0, 'Ada')"))

	// A change is written as its operation and its row's ID. The snapshot has the operation "r".
	want := []string{"r 0"}
	insert := func() {
		first := len(want)
		for range 500 {
			want = append(want, fmt.Sprint("c ", len(want)))
		}
		testkit.Must(t, db.run("shop",
			fmt.Sprintf("INSERT INTO customers SELECT generate_series(%d, %d), 'Bob'", first, len(want)-1)))
	}

	worker := startDebezium(t, dir, client.Addrs, db.port)
	awaitTopic := func() {
		worker.WaitUntil(t, "the topic has each change once", func() error {
			got, err := readChanges(t, client)
			if err == nil && !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				err = fmt.Errorf("the topic has %d records, want the %d changes", len(got), len(want))
			}
			return err
		})
	}

	awaitTopic()
	for id := 1; id <= harness.NodeCount; id++ {
		insert()
		_, err := cluster.Kill(id)
		testkit.Must(t, err)
		insert()
		awaitTopic()

		testkit.Must(t, cluster.Start(id))
		testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))
	}
	t.Logf("the topic has %d changes", len(want))
}

// readChanges returns the committed changes, sorted.
func readChanges(t *testing.T, client *harness.Client) ([]string, error) {
	contents, err := client.ReadCommitted(t.Context(), changesTopic)
	if err != nil {
		return nil, err
	}

	var changes []string
	for _, record := range contents.Records {
		var change struct {
			Op    string
			After struct{ ID int }
		}
		if err := json.Unmarshal(record.Value, &change); err != nil {
			return nil, fmt.Errorf("decoding %s: %w", record.Value, err)
		}
		changes = append(changes, fmt.Sprint(change.Op, " ", change.After.ID))
	}
	slices.Sort(changes)
	return changes, nil
}

func startDebezium(t *testing.T, dir string, brokers []string, postgresPort string) *harness.JVM {
	t.Helper()
	worker, url := startConnectWorker(t, dir, filepath.Join(harness.BinDir(t), "kafka", "debezium"), brokers)

	page, err := os.ReadFile("../../../docs/connect.md")
	testkit.Must(t, err)
	settings := regexp.MustCompile(`(?s)\{\n\s*"connector.class": "io.debezium.*?\}`).Find(page)
	local := strings.Replace(string(settings), "5432", postgresPort, 1)
	testkit.Must(t, harness.CallWorker(t, http.MethodPut, url+"/connectors/customers/config", []byte(local)))
	return worker
}

// postgres is a PostgreSQL server on a loopback port. It accepts the user "debezium" with any
// password.
type postgres struct{ binDir, port string }

func startPostgres(t *testing.T, binDir, logFile string) postgres {
	t.Helper()
	port, err := localcluster.FreePorts(1)
	testkit.Must(t, err)
	db := postgres{binDir: binDir, port: strconv.Itoa(port)}

	// The server may run as another user, who cannot enter t.TempDir.
	dataDir, err := os.MkdirTemp("", "postgres")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, os.RemoveAll(dataDir)) })
	owner := chownForPostgres(t, dataDir)
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(binDir, program), append(args, "-D", dataDir)...)
		cmd.Dir = dataDir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: owner}
		return cmd
	}

	if out, err := command("initdb", "--username=debezium", "--auth=trust", "--no-sync").CombinedOutput(); err != nil {
		t.Fatalf("running initdb: %v\n%s", err, out)
	}

	log, err := os.Create(logFile)
	testkit.Must(t, err)
	server := command("postgres", "-h", "127.0.0.1", "-p", db.port, "-k", "", "-c", "wal_level=logical")
	server.Stderr = log
	server.SysProcAttr.Pdeathsig = syscall.SIGQUIT
	testkit.Must(t, server.Start())
	t.Cleanup(func() {
		testkit.Must(t, server.Process.Signal(syscall.SIGQUIT))
		testkit.Must(t, server.Wait())
		testkit.Must(t, log.Close())
	})

	testkit.Eventually(t, "PostgreSQL accepts connections", func() error { return db.run("postgres", "SELECT 1") })
	return db
}

// chownForPostgres gives dir to the user "postgres" if the test runs as root, which PostgreSQL
// refuses. It returns the user that the server must run as, or nil for the current one.
func chownForPostgres(t *testing.T, dir string) *syscall.Credential {
	if os.Getuid() != 0 {
		return nil
	}

	account, err := user.Lookup("postgres")
	testkit.Must(t, err)
	uid, err := strconv.Atoi(account.Uid)
	testkit.Must(t, err)
	gid, err := strconv.Atoi(account.Gid)
	testkit.Must(t, err)
	testkit.Must(t, os.Chown(dir, uid, gid))
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (db postgres) run(database, sql string) error {
	out, err := exec.Command(filepath.Join(db.binDir, "psql"), "--no-psqlrc", "-h", "127.0.0.1", "-p", db.port,
		"-U", "debezium", "-d", database, "-c", sql).CombinedOutput()
	if err != nil {
		return fmt.Errorf("running %q: %w: %s", sql, err, out)
	}
	return nil
}
