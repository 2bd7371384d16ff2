package security

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// PasswordFileFlagName is the name of the global flag that gives the login password. "user create"
// and "user password" also define a flag with this name, for backward compatibility. Older scripts
// use it to pass the new password, instead of --new-password-file.
const PasswordFileFlagName = "password-file"

const newPasswordFileFlagName = "new-password-file"

var errAmbiguousPasswordFile = errors.New(
	"--password-file after the command name could be your login password or the new password. " +
		"Pass the new password with --new-password-file, or use --generate; " +
		"--password-file is then your login password")

// passwordSource obtains a user's new password from a file, a random generator or a prompt.
type passwordSource struct {
	options          *cli.Options
	newPasswordFile  string
	generatePassword bool
	usesCertificate  bool // the user logs in with a certificate and gets no password
	// subcommandPasswordFile is the value of --password-file if that flag comes after the
	// subcommand, as in "user create NAME --password-file FILE". In that position the flag can be
	// an older spelling of --new-password-file.
	subcommandPasswordFile string
}

func (p *passwordSource) defineFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&p.newPasswordFile, newPasswordFileFlagName, "", "`file` that contains the user's new password")
	f.BoolVar(&p.generatePassword, "generate", false, "generate a random password and print it once")
	f.StringVar(&p.subcommandPasswordFile, PasswordFileFlagName, "",
		"`file` that contains the password for --user. If it follows the command name and no other flag sets the new "+
			"password, it is an older spelling of --new-password-file")
	cmd.MarkFlagsMutuallyExclusive(newPasswordFileFlagName, "generate")
}

// newPassword returns the new password for user. It returns "" if --certificate is set, because
// that user gets no password. generated is true if the password is random, in which case the caller
// must print it.
func (p *passwordSource) newPassword(cmd *cobra.Command, user string) (password string, generated bool, err error) {
	mayBeLoginFile, err := p.interpretPasswordFileFlag(cmd)
	if err != nil || p.usesCertificate {
		return "", false, cli.UsageError(err)
	}

	password, generated, err = p.obtainPassword(cmd.Context(), user)
	if err != nil {
		return "", false, err
	}

	login, err := p.options.LoginPassword(cmd.Context())
	switch {
	case mayBeLoginFile && errors.Is(err, cli.ErrNoTerminal):
		err = cli.UsageError(errAmbiguousPasswordFile)
	case err != nil || password != login || user == p.options.Login.User:
	case mayBeLoginFile:
		err = cli.UsageError(fmt.Errorf("%s contains the password of %s: %w",
			p.newPasswordFile, p.options.Login.User, errAmbiguousPasswordFile))
	default:
		fmt.Fprintf(p.options.Stderr, "mrctl: warning: the new password of %s is the same as the password of %s\n",
			user, p.options.Login.User)
	}

	return password, generated, err
}

// interpretPasswordFileFlag decides what a --password-file flag after the subcommand means. The
// file can hold either the caller's login password or the user's new password. mayBeLoginFile is
// true if the function had to guess: it took the file as the new password, and there is no other
// --password-file for logging in.
func (p *passwordSource) interpretPasswordFileFlag(cmd *cobra.Command) (mayBeLoginFile bool, err error) {
	hasLoginFile := cmd.Root().PersistentFlags().Changed(PasswordFileFlagName)
	hasNewPassword := p.newPasswordFile != "" || p.generatePassword || p.usesCertificate
	switch {
	case p.newPasswordFile == "" && cmd.Flags().Changed(newPasswordFileFlagName):
		return false, errors.New("--new-password-file needs a file name")
	case p.subcommandPasswordFile == "":
		return false, nil
	case hasNewPassword && hasLoginFile:
		return false, errors.New(
			"--password-file is given both before and after the command name; pass it once, with your login password")
	case hasNewPassword:
		p.options.Login.PasswordFile = p.subcommandPasswordFile
		return false, nil
	case !hasLoginFile && isFlagAfterSubcommand(cmd, "user"):
		return false, errAmbiguousPasswordFile
	}

	p.newPasswordFile = p.subcommandPasswordFile
	return !hasLoginFile, nil
}

// isFlagAfterSubcommand reports whether a global flag first appears after the command name. It
// relies on cobra's TraverseChildren mode, in which each command parses only the flags that follow
// its name.
func isFlagAfterSubcommand(cmd *cobra.Command, name string) (isSet bool) {
	cmd.Flags().Visit(func(f *pflag.Flag) { isSet = isSet || f.Name == name })
	return isSet
}

// obtainPassword generates the new password, reads it from the file or prompts for it.
func (p *passwordSource) obtainPassword(ctx context.Context, user string) (password string, generated bool, err error) {
	switch {
	case p.generatePassword:
		return rand.Text(), true, nil
	case p.newPasswordFile != "":
		password, err = cliutil.ReadPasswordFile(p.newPasswordFile)
		return password, false, cli.UsageError(err)
	}

	password, err = p.options.PromptPassword(ctx, "New password for "+user+" (leave empty to generate one): ")
	if errors.Is(err, cli.ErrNoTerminal) {
		return "", false, cli.UsageError(fmt.Errorf("%w: use --%s or --generate", err, newPasswordFileFlagName))
	}
	if err != nil {
		return "", false, err
	}
	if password == "" {
		return rand.Text(), true, nil
	}

	again, err := p.options.PromptPassword(ctx, "Repeat the password: ")
	if err == nil && again != password {
		err = errors.New("the passwords do not match")
	}
	return password, false, err
}
