package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// authChecks returns the authentication and authorization checks. Some log in as a user with
// minimal ACLs and must succeed, and others must be denied.
func authChecks() (all clientCheckSuite) {
	for _, protocol := range []string{"SASL_SSL", "SASL_PLAINTEXT"} {
		for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"} {
			all = append(all,
				clientCheck{
					name: fmt.Sprintf("KcatWritesAndReads/%s/%s", protocol, mechanism),
					run:  newKcatSASLCheck(protocol, mechanism),
				},
				clientCheck{
					name: fmt.Sprintf("PythonWritesAndReads/%s/%s", protocol, mechanism),
					run:  newPythonSASLCheck(protocol, mechanism),
				})
		}
	}

	all = append(all,
		clientCheck{
			name: "PythonWritesAndReads/SASL_SSL/OAUTHBEARER",
			run:  newPythonSASLCheck("SASL_SSL", "OAUTHBEARER"),
		}, clientCheck{name: "JavaLogsInByAToken", skipWhenShort: true, run: checkJavaBearerToken})

	return append(all, clientCheck{name: "KcatIsRefused", run: checkKcatAccessDenied},
		clientCheck{name: "JavaWritesAndReadsInAGroup", run: checkJavaWithSASL},
		clientCheck{name: "JavaIsRefused", skipWhenShort: true, run: checkJavaAccessDenied},
		clientCheck{name: "KafkaAclsChangesRules", run: checkKafkaACLsTool},
		clientCheck{name: "KafkaConfigsChangesPasswords", run: checkPasswordSetAndDelete}, clientCheck{
			name:          "KafkaConfigsChangesQuotas",
			skipWhenShort: true,
			run:           checkKafkaQuotas,
		}, clientCheck{name: "KcatSlowsDownForQuotas", skipWhenShort: true, run: checkKcatQuotas},
		clientCheck{name: "JavaSlowsDownForQuotas", skipWhenShort: true, run: checkJavaQuotas})
}

// kcatFlags returns the flags that make kcat log in.
func (r *fixture) kcatFlags(protocol, mechanism, user, password string) []string {
	return []string{
		"-b", seedBrokers(), "-X", "security.protocol=" + protocol, "-X", "ssl.ca.location=" + r.certPath("ca.crt"),
		"-X", "sasl.mechanism=" + mechanism, "-X", "sasl.username=" + user, "-X", "sasl.password=" + password,
	}
}

func newKcatSASLCheck(protocol, mechanism string) func(context.Context, *fixture) error {
	return func(ctx context.Context, r *fixture) error {
		const records = 500
		name := strings.ToLower("kcat-" + protocol + "-" + mechanism)
		if err := errors.Join(r.createTopic(ctx, name),
			r.createUser(ctx, name, "--read", name, "--write", name)); err != nil {
			return err
		}

		flags := r.kcatFlags(protocol, mechanism, name, name)
		if _, err := r.runProgram(ctx, distinctLines(records), "kcat", append(flags, "-t", name, "-P")...); err != nil {
			return err
		}

		got, err := r.runProgram(ctx, "", "kcat", append(flags, "-t", name, "-C", "-e", "-q")...)
		if err != nil {
			return err
		}
		return checkSameLines(got, distinctLines(records))
	}
}

// checkKcatAccessDenied checks that kcat is refused with a wrong password, and then without an ACL.
func checkKcatAccessDenied(ctx context.Context, r *fixture) error {
	if err := errors.Join(r.createTopic(ctx, "secret"), r.createUser(ctx, "eve")); err != nil {
		return err
	}

	// The two cases are independent, so map order does not matter.
	for password, want := range map[string]string{
		"wrong": "user or password is wrong",
		"eve":   "Topic authorization failed",
	} {
		_, err := r.runProgram(ctx, "x\n", "kcat", append(r.kcatFlags("SASL_SSL", "SCRAM-SHA-512", "eve", password),
			"-t", "secret", "-P", "-X", "message.timeout.ms=5000")...)
		if err == nil || !strings.Contains(err.Error(), want) {
			return fmt.Errorf("with the password %s: want %q, got %w", password, want, err)
		}
	}

	return nil
}

//go:embed guarded.py
var pythonAuthScript []byte

// newPythonSASLCheck returns a check that runs the kafka-python script guarded.py with a SASL
// login. The script tests both allowed and denied requests.
func newPythonSASLCheck(protocol, mechanism string) func(context.Context, *fixture) error {
	return func(ctx context.Context, r *fixture) error {
		name := strings.ToLower("python-" + protocol + "-" + mechanism)
		file := filepath.Join(r.dir, "guarded.py")
		if err := errors.Join(r.createTopic(ctx, name),
			r.createUser(ctx, name, "--read", name, "--write", name, "--group", name),
			os.WriteFile(file, pythonAuthScript, 0o644)); err != nil {
			return err
		}

		token, err := r.signJWT(name)
		if err == nil {
			_, err = r.runProgram(ctx, "", "/usr/bin/python3", file, seedBrokers(), protocol, mechanism, name,
				r.certPath("ca.crt"), token)
		}
		return err
	}
}

// writeJavaLoginProperties writes a properties file that makes Java clients log in as user, and
// returns its path.
func (r *fixture) writeJavaLoginProperties(user string) (string, error) {
	file := filepath.Join(r.dir, user+".properties")
	return file, os.WriteFile(file, fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%[2]s";
`, r.certPath("ca.crt"), user), 0o600)
}

func checkJavaWithSASL(ctx context.Context, r *fixture) error {
	const records = 500
	if err := errors.Join(r.createTopic(ctx, "java"),
		r.createUser(ctx, "java", "--read", "java", "--write", "java", "--group", "java-*")); err != nil {
		return err
	}

	file, err := r.writeJavaLoginProperties("java")
	if err != nil {
		return err
	}
	if _, err := r.runJavaTool(ctx, distinctLines(records), "ConsoleProducer", "--topic", "java",
		"--command-config", file); err != nil {
		return err
	}

	got, err := r.runJavaTool(ctx, "", "consumer.ConsoleConsumer", "--topic", "java", "--group", "java-readers",
		"--from-beginning", "--max-messages", fmt.Sprint(records), "--command-config", file)
	if err != nil {
		return err
	}

	out, err := r.runJavaTool(ctx, "", "consumer.group.ConsumerGroupCommand", "--describe", "--group", "java-readers",
		"--command-config", file)
	if err == nil && !strings.Contains(out, fmt.Sprint(records)) {
		err = fmt.Errorf("the group's offset is not %d: %s", records, out)
	}
	return errors.Join(err, checkSameLines(got, distinctLines(records)))
}

func checkJavaAccessDenied(ctx context.Context, r *fixture) error {
	if err := errors.Join(r.createTopic(ctx, "secret-of-java"), r.createUser(ctx, "mallory")); err != nil {
		return err
	}

	file, err := r.writeJavaLoginProperties("mallory")
	if err != nil {
		return err
	}

	for _, args := range [][]string{
		{"VerifiableProducer", "--topic", "secret-of-java", "--max-messages", "1", "--command-config", file},
		{"consumer.group.ConsumerGroupCommand", "--describe", "--group", "java-readers", "--command-config", file},
		{"AclCommand", "--list", "--command-config", file},
	} {
		// Check the output instead of the exit code, because some Kafka tools exit with 0 when they
		// are denied.
		out, err := r.command(ctx, "java", kafkaToolArgs(r, args[0], args[1:]...)...).CombinedOutput()
		if !strings.Contains(string(out), "AuthorizationException") {
			return fmt.Errorf("%s is not refused: %s, %w", args[0], out, err)
		}
	}

	return nil
}

// checkKafkaACLsTool adds, lists and removes ACLs with kafka-acls.
func checkKafkaACLsTool(ctx context.Context, r *fixture) error {
	file, err := r.writeJavaLoginProperties(adminUser)
	if err != nil {
		return err
	}

	acls := func(args ...string) (string, error) {
		return r.runJavaTool(ctx, "", "AclCommand", append(args, "--command-config", file)...)
	}
	if _, err := acls("--add", "--allow-principal", "User:acl", "--consumer", "--topic", "acl-",
		"--resource-pattern-type", "prefixed", "--group", "acl-"); err != nil {
		return err
	}

	out, err := acls("--list", "--topic", "acl-1", "--resource-pattern-type", "match")
	if err != nil || !strings.Contains(out, "User:acl") || !strings.Contains(out, "READ") {
		return fmt.Errorf("the rules do not show: %s, %w", out, err)
	}
	if _, err := acls("--add", "--allow-principal", "User:acl", "--producer", "--topic", "acl",
		"--transactional-id", "x"); err != nil {
		return fmt.Errorf("adding the ACLs of a transactional producer: %w", err)
	}
	if _, err := acls("--remove", "--force", "--allow-principal", "User:acl", "--consumer", "--topic", "acl-",
		"--resource-pattern-type", "prefixed", "--group", "acl-"); err != nil {
		return err
	}

	out, err = acls("--list", "--principal", "User:acl")
	if err != nil || strings.Contains(out, "READ") {
		return fmt.Errorf("rules stay that were removed: %s, %w", out, err)
	}
	return nil
}

// runKafkaConfigs runs kafka-configs as the admin, on the configuration of user.
func (r *fixture) runKafkaConfigs(ctx context.Context, user string, args ...string) (string, error) {
	file, err := r.writeJavaLoginProperties(adminUser)
	if err != nil {
		return "", err
	}
	return r.runJavaTool(ctx, "", "ConfigCommand",
		append(args, "--command-config", file, "--entity-type", "users", "--entity-name", user)...)
}

// checkPasswordSetAndDelete sets a user's password, logs in with it, and deletes it.
func checkPasswordSetAndDelete(ctx context.Context, r *fixture) error {
	if _, err := r.runKafkaConfigs(ctx, "carol",
		"--alter", "--add-config", "SCRAM-SHA-512=[iterations=8192,password=carol]"); err != nil {
		return err
	}
	if out, err := r.runKafkaConfigs(ctx, "carol", "--describe"); err != nil ||
		!strings.Contains(out, "SCRAM-SHA-512=iterations=8192") {
		return fmt.Errorf("described is %s, %w", out, err)
	}

	login := append(r.kcatFlags("SASL_SSL", "SCRAM-SHA-512", "carol", "carol"), "-L", "-m", "5")
	if _, err := r.runProgram(ctx, "", "kcat", login...); err != nil {
		return err
	}
	if _, err := r.runKafkaConfigs(ctx, "carol", "--alter", "--delete-config", "SCRAM-SHA-512"); err != nil {
		return err
	}
	if out, err := r.runProgram(ctx, "", "kcat", login...); err == nil {
		return fmt.Errorf("a password that is gone does: %s", out)
	}
	return nil
}

// checkKafkaQuotas sets a user's quota and deletes it.
func checkKafkaQuotas(ctx context.Context, r *fixture) error {
	if _, err := r.runKafkaConfigs(ctx, "dave", "--alter", "--add-config", "producer_byte_rate=1000000"); err != nil {
		return err
	}
	if out, err := r.runKafkaConfigs(ctx, "dave", "--describe"); err != nil ||
		!strings.Contains(out, "producer_byte_rate=1000000") {
		return fmt.Errorf("described is %s, %w", out, err)
	}
	if _, err := r.runKafkaConfigs(ctx, "dave", "--alter", "--delete-config", "producer_byte_rate"); err != nil {
		return err
	}
	if out, err := r.runKafkaConfigs(ctx, "dave", "--describe"); err != nil || strings.Contains(out, "=") {
		return fmt.Errorf("after it was deleted there is %s, %w", out, err)
	}

	client := []string{"--entity-type", "clients", "--entity-name", "export"}
	if _, err := r.runKafkaConfigs(ctx, "dave",
		append(client, "--alter", "--add-config", "request_percentage=50")...); err != nil {
		return err
	}
	out, err := r.runKafkaConfigs(ctx, "dave", append(client, "--describe")...)
	if err == nil && !strings.Contains(out, "request_percentage=50") {
		err = fmt.Errorf("the quota of the client ID is missing from %q", out)
	}
	return err
}
