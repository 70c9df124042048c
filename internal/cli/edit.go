package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/job"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/cli/terminal"
	"github.com/kvd-db/kvd/kv"
)

const editLong = `edit opens the value of KEY in $VISUAL, $EDITOR or vi. When the editor exits with code 0, edit stores the
text, but only if the key still has the version that it read. The key keeps its TTL and lease. If the text
cannot be stored, edit prints the name of a file that has it.

Most editors add a line ending to the last line. edit removes it, unless the value had one.`

func newEdit(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "edit KEY",
		Short:             "Change a value in an editor; exit code 4 if the key is written meanwhile",
		Long:              editLong,
		Args:              exactly("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			// A commit that fails later would lose the text.
			if err := outsideTransaction(c, "edit"); err != nil {
				return err
			}
			keys, err := c.parse(args...)
			if err != nil {
				return err
			}
			var old client.Pair
			err = c.withData(cmd, func(ctx context.Context, d opentx.Data) (err error) {
				old, err = d.Get(ctx, keys[0], query.Bound{})
				return withKey(keys[0], err)
			})
			switch {
			case err != nil:
				return err
			case !utf8.Valid(old.Value) || bytes.IndexByte(old.Value, 0) >= 0:
				return usage("the value is not text, so an editor could damage it: use get --out FILE, and cas --expect-version with --value-file")
			}
			return editValue(c, cmd, old)
		},
	}
}

// editValue lets the user change a value in a file, which it keeps if the changes are not stored.
func editValue(c *invocation, cmd *cobra.Command, old client.Pair) error {
	dir, err := os.MkdirTemp("", "kvcli-") // private, also for the editor's own files
	if err != nil {
		return err
	}
	path := filepath.Join(dir, "value.txt")
	if output.IsJSON(old.Value) {
		path = filepath.Join(dir, "value.json")
	}
	unsaved := false
	defer func() {
		if unsaved {
			c.printNotice("the edited value is kept in " + path)
		} else {
			_ = os.RemoveAll(dir) // only its owner can read what remains
		}
	}()
	if err := os.WriteFile(path, old.Value, 0o600); err != nil {
		return err
	}
	failed := runEditor(cmd.Context(), c, path)
	value, err := readEdited(path, old.Value)
	unsaved = !os.IsNotExist(err) && (err != nil || !bytes.Equal(value, old.Value))
	if err = cmp.Or(failed, err); err != nil {
		return err
	}
	if !unsaved {
		c.printNotice("the value is unchanged, so nothing was written")
		return nil
	}
	return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
		want := kv.Expect{Kind: kv.ExpectVersion, Version: old.Version}
		done, err := d.CompareAndSet(ctx, old.Key, want, value, client.KeepTTL())
		if err != nil {
			return err
		}
		unsaved = false
		if output.IsJSON(old.Value) && !output.IsJSON(value) {
			warnf(c, "the value was a JSON object or array, and no longer is one")
		}
		return c.written(old.Key, done)
	})
}

// readEdited returns the new value, without a last line ending that the old one lacked.
func readEdited(path string, old []byte) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > kv.ValueBytesMax+int64(len("\r\n")) {
		return nil, kv.LimitError("the length of the value", kv.ValueBytesMax, info.Size(), "shorten it")
	}
	value, err := os.ReadFile(path)
	if line, ended := bytes.CutSuffix(value, []byte("\n")); ended && !bytes.HasSuffix(old, []byte("\n")) {
		value = line
		if !bytes.HasSuffix(old, []byte("\r")) {
			value = bytes.TrimSuffix(line, []byte("\r"))
		}
	}
	return value, err
}

// runEditor runs the user's editor, and terminates it when ctx ends. As in other tools, the variable
// holds a command for the shell, such as "code --wait".
func runEditor(ctx context.Context, c *invocation, path string) error {
	a := c.app
	visual, _ := a.lookupEnv("VISUAL")
	plain, _ := a.lookupEnv("EDITOR")
	if visual+plain == "" && !a.inTTY {
		return usage("there is no terminal for an editor: set EDITOR, or use put")
	}
	editor := cmp.Or(visual, plain, "vi")
	j := &job.Job{
		Path: "/bin/sh", Args: []string{"sh", "-c", editor + ` "$@"`, "sh", path}, Env: os.Environ(),
		Stdout: a.err, Stderr: a.err, End: ctx.Done(), KillAfter: time.Second,
	}
	if a.inTTY || a.mode == modeOnce { // otherwise it holds the rest of a script
		j.Stdin = a.in
	}
	if keyboard, ok := a.in.(*os.File); ok && a.inTTY {
		if !a.errTTY {
			j.Stdout = keyboard
			j.Stderr = keyboard
		}
		defer terminal.SaveMode()() // a killed editor restores nothing
	}
	r, err := a.runJob(j)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return err
	}
	if code := exitCode(programExitError(editor, r.Status)); code != exitOK {
		return fmt.Errorf("the editor %s exited with code %d, so nothing was written", editor, code)
	}
	return nil
}
