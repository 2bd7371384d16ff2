package apachekafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const defaultClusterID = "bXVsdGlyYWZ0ZC1jb21wYQ"

// commonJVMOptions holds the options that Kafka's scripts use for both servers and tools.
var commonJVMOptions = []string{
	"-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
}

// defaultJVMOptions holds the options that Kafka's start scripts use.
var defaultJVMOptions = slices.Concat([]string{"-Xmx1G", "-Xms1G"}, commonJVMOptions)

// ToolCommand returns the command that runs a class in org.apache.kafka.tools, with the JVM options
// of Kafka's perf-test scripts. The tool logs only warnings and errors, and formats numbers with a
// decimal point regardless of the machine's locale. lib is the directory of the JAR files.
func ToolCommand(ctx context.Context, lib, class string, args ...string) *exec.Cmd {
	options := []string{
		"-cp", filepath.Join(lib, "*"), "-Xmx512M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Duser.language=en", "-Duser.country=US",
	}
	return exec.CommandContext(ctx, "java",
		slices.Concat(options, commonJVMOptions, []string{"org.apache.kafka.tools." + class}, args)...)
}

// Servers describes a Kafka cluster. JARDir, Dir, DataDir, BrokerAddrs and ControllerAddrs are
// required.
type Servers struct {
	JARDir          string   // directory of the JAR files
	Dir             string   // existing directory for the servers' settings and logs
	DataDir         string   // existing directory for the servers' data; may equal Dir
	BrokerAddrs     []string // broker listener address of each server
	ControllerAddrs []string // controller listener address of each server
	Settings        []string // additional properties, as name=value
	SASLBrokerAddrs []string // address of each server's second broker listener, SASL_PLAINTEXT
	Racks           []string // rack of each server
	JVMOptions      []string // JVM options to use instead of those in Kafka's start scripts
	ClusterID       string   // 16 bytes in base64, to use instead of a fixed ID

	// TLS changes the broker listeners to SSL and SASL_SSL, and so also encrypts replication.
	// Settings must then name the key store and the trust store.
	TLS bool
	// Replication, if set, gives each server a separate listener for the other brokers, without TLS.
	Replication []Listener
}

// Listener is a listener that is reached at another address, such as that of a proxy.
type Listener struct{ Addr, AdvertisedAddr string }

// Format writes each server's properties file, and formats its data directory with Kafka's
// StorageTool.
func (s *Servers) Format(ctx context.Context) error {
	var wg sync.WaitGroup
	errs := make([]error, len(s.BrokerAddrs))
	for i := range s.BrokerAddrs {
		wg.Go(func() { errs[i] = s.FormatServer(ctx, i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// FormatServer is like Format for server i, counting from 0.
func (s *Servers) FormatServer(ctx context.Context, i int) error {
	if err := os.WriteFile(s.propertiesFilePath(i), []byte(s.propertiesFileContent(i)), 0o644); err != nil {
		return err
	}

	clusterID := cmp.Or(s.ClusterID, defaultClusterID)
	format := exec.CommandContext(ctx, "java",
		s.javaArgs("kafka.tools.StorageTool", "format", "-t", clusterID, "-c", s.propertiesFilePath(i))...)
	if output, err := format.CombinedOutput(); err != nil {
		return fmt.Errorf("formatting the directory of server %d: %w: %s", i+1, err, output)
	}
	return nil
}

// Start starts server i, counting from 0, and appends its output to logFile.
func (s *Servers) Start(i int, logFile string) (*localcluster.Process, error) {
	return localcluster.StartProcess(exec.Command("java", s.javaArgs("kafka.Kafka", s.propertiesFilePath(i))...),
		logFile)
}

func (s *Servers) javaArgs(class string, args ...string) []string {
	options := s.JVMOptions
	if options == nil {
		options = defaultJVMOptions
	}
	return slices.Concat([]string{"-cp", filepath.Join(s.JARDir, "*")}, options, []string{class}, args)
}

func (s *Servers) propertiesFilePath(i int) string {
	return filepath.Join(s.Dir, fmt.Sprintf("server%d.properties", i+1))
}

func (s *Servers) propertiesFileContent(i int) string {
	voters := make([]string, len(s.ControllerAddrs))
	for j, addr := range s.ControllerAddrs {
		voters[j] = fmt.Sprintf("%d@%s", j+1, addr)
	}

	protocol := "PLAINTEXT"
	settings := s.Settings
	if s.TLS {
		protocol = "SSL"
		settings = slices.Concat([]string{"security.inter.broker.protocol=SSL"}, settings)
	}
	if s.Racks != nil {
		settings = slices.Concat(settings, []string{"broker.rack=" + s.Racks[i]})
	}

	brokerListeners := protocol + "://" + s.BrokerAddrs[i]
	if s.SASLBrokerAddrs != nil {
		brokerListeners += ",SASL_" + protocol + "://" + s.SASLBrokerAddrs[i]
	}

	advertised := brokerListeners
	if s.Replication != nil {
		brokerListeners += ",REPLICATION://" + s.Replication[i].Addr
		advertised += ",REPLICATION://" + s.Replication[i].AdvertisedAddr
		settings = slices.Concat([]string{"inter.broker.listener.name=REPLICATION"}, settings)
	}

	return strings.Join(append([]string{
		"process.roles=broker,controller",
		fmt.Sprintf("node.id=%d", i+1),
		"controller.quorum.voters=" + strings.Join(voters, ","),
		fmt.Sprintf("listeners=%s,CONTROLLER://%s", brokerListeners, s.ControllerAddrs[i]),
		"advertised.listeners=" + advertised,
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT," +
			fmt.Sprintf("%[1]s:%[1]s,SASL_%[1]s:SASL_%[1]s", protocol),
		"log.dirs=" + filepath.Join(s.DataDir, fmt.Sprintf("kafka%d", i+1)),
	}, settings...), "\n") + "\n"
}
