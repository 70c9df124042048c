package packages

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	apps "k8s.io/api/apps/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

// TestFollowers runs the commands of the backup's unit and Deployment, with the sample settings and
// a directory as the destination.
func TestFollowers(t *testing.T) {
	var d apps.Deployment
	raw, err := yaml.YAMLToJSONStrict([]byte(read(t, manifestsDir, "backup.yaml")))
	check(t, err)
	strict, err := json.UnmarshalStrict(raw, &d)
	check(t, errors.Join(append(strict, err)...))
	container := d.Spec.Template.Spec.Containers[0]
	settings := unit(read(t, repository, "packaging/systemd/backup.env"))
	address := readUnit(t).start(t, t.TempDir()).ready(t)

	for name, line := range map[string][]string{
		"systemd":    unit(read(t, repository, "packaging/systemd/kvd-backup.service")).words("ExecStart"),
		"kubernetes": slices.Concat(container.Command, container.Args),
	} {
		t.Run(name, func(t *testing.T) {
			destination := t.TempDir() + "/" + name
			values := map[string]string{"BACKUP_DESTINATION": destination, "BACKUP_KEEP": settings.words("BACKUP_KEEP")[0]}
			for i, word := range line {
				line[i] = os.Expand(strings.NewReplacer("(", "{", ")", "}").Replace(word), func(name string) string { return values[name] })
			}
			if line[0] != "/usr/local/bin/kvcli" {
				t.Fatalf("the program is %s", line[0])
			}
			c := exec.Command(binary(t, "kvcli"), line[1:]...)
			c.Env = []string{"KVD_TARGET=" + address}
			p := start(t, c)
			await(t, "the status shows the backup", func() bool {
				return strings.Contains(output(t, program(t, "kvcli", "--target", address, "status")), destination)
			})
			check(t, p.Signal(syscall.SIGTERM))
			if code := p.end(t); code != 0 {
				t.Errorf("the follower exited with code %d", code)
			}
		})
	}
}
