package vm

import (
	"flag"
	"slices"
	"strings"
	"testing"
)

var enabled = flag.Bool("vm", false, "run the tests in a virtual machine")

func TestVM(t *testing.T) {
	if !*enabled {
		t.Skip("`test/repo/vm/test.sh` runs this test")
	}
	g := newGuest(t)
	t.Run("Systemd", g.testSystemd)
	t.Run("Docker", g.testDocker)
	t.Run("Compose", g.testCompose)
	t.Run("CgroupV2", g.testCgroupV2)
	t.Run("CgroupV1", g.testCgroupV1)
}

const unitReady = `[[ $(systemctl show -P StatusText kvd) == ready ]]`

func (g *guest) testSystemd(t *testing.T) {
	g.boot(t)
	defer g.run(t, "systemctl disable --now kvd-backup kvd; systemctl reset-failed")
	g.run(t, "cd archive\n"+documented(t, "useradd", "install kvd", "install -m 644 kvd.service",
		"install -D -m 644 kvd.toml", "install -m 600 backup.env", "install -m 644 kvd-backup.service"))
	g.run(t, `install -d -o kvd /var/backups/kvd
		sed -i 's,^BACKUP_DESTINATION=.*,BACKUP_DESTINATION=/var/backups/kvd,' /etc/kvd/backup.env
		cd /etc/systemd/system
		mkdir kvd.service.d kvd-backup.service.d
		printf '[Service]\nMemoryMax=1G\n' >kvd.service.d/limit.conf
		printf '[Service]\nReadWritePaths=/var/backups/kvd\n' >kvd-backup.service.d/disk.conf`)
	g.run(t, documented(t, "systemctl enable --now --no-block kvd", "systemctl enable --now kvd-backup")+"\nsync")
	g.until(t, unitReady)
	g.expectGibibyte(t, "127.0.0.1")
	w := newWorkload(t, g, "127.0.0.1:7411")

	survive := func(name string, fault func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			w.during(t, func() { fault(t) })
			g.until(t, unitReady)
			w.verify(t, w.keyspace)
		})
	}
	for _, c := range []struct{ name, signal, result string }{{"Kill", "KILL", "signal"}, {"Hang", "STOP", "watchdog"}} {
		survive(c.name, func(t *testing.T) {
			g.run(t, "systemctl kill -s "+c.signal+" kvd")
			w.progress(t)
			g.run(t, `journalctl -u kvd | grep "Failed with result '`+c.result+`'"`)
		})
	}
	survive("Reboot", func(t *testing.T) {
		g.shutDown(t)
		g.boot(t)
		// The follower must stop first, because it needs the node to save the last writes.
		g.expect(t, "journalctl -b -1 -u kvd -u kvd-backup -o cat | grep -E 'service: (Deactivated|Failed)' | tail -n 2",
			"kvd-backup.service: Deactivated successfully. kvd.service: Deactivated successfully.")
	})
	survive("PowerOff", func(t *testing.T) {
		g.powerOff()
		g.boot(t)
	})
	t.Run("Backup", func(t *testing.T) {
		g.until(t, "kvcli backup list /var/backups/kvd && systemctl is-active kvd-backup")
		w.during(t, func() {})
		g.expect(t, "systemctl stop kvd-backup; systemctl show -P Result kvd-backup", "success")
		g.run(t, "kvcli --timeout 2m restore /var/backups/kvd --as restored --keyspace "+w.keyspace)
		w.verify(t, "restored")
	})
	t.Run("InvalidSetting", func(t *testing.T) {
		g.run(t, "echo 'no-such-setting = 1' >>/etc/kvd/kvd.toml; ! systemctl restart kvd")
		g.expect(t, "systemctl show -P SubState kvd; systemctl show -P ExecMainStatus kvd", "failed 2")
	})
}

// expectGibibyte checks that a running node has the budget that docs/operate/run.md gives for
// a memory limit of 1 GiB.
func (g *guest) expectGibibyte(t *testing.T, host string) {
	t.Helper()
	g.expect(t, "curl -fsS "+host+`:7412/metrics | awk '/^kvd_memory_budget_bytes/ { printf "%.0f", $2 / 2^20 }'`, "426")
}

func (g *guest) buildImage(t *testing.T) {
	t.Helper()
	g.boot(t)
	if g.run(t, "docker images -q kvd:local") == "" {
		g.run(t, "export DOCKER_BUILDKIT=0\n"+documented(t, "docker build"))
	}
}

// awaitNodes waits until the nodes in the containers are ready, and returns their IP addresses.
func (g *guest) awaitNodes(t *testing.T, containers ...string) []string {
	t.Helper()
	ips := strings.Fields(g.run(t, "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "+strings.Join(containers, " ")))
	if len(ips) != len(containers) {
		g.fail(t, "not all of %v are running", containers)
	}
	for _, ip := range ips {
		g.until(t, "curl -fsS "+ip+":7412/readyz")
	}
	return ips
}

func (g *guest) testDocker(t *testing.T) {
	g.buildImage(t)
	defer g.run(t, "docker rm -f kvd")
	start := documented(t, "docker run")
	g.run(t, start)
	g.expectGibibyte(t, g.awaitNodes(t, "kvd")[0])
	g.run(t, documented(t, "docker exec"))
	g.run(t, "docker exec kvd kvcli get greeting --out /tmp/greeting") // a restore needs /tmp
	w := newWorkload(t, g, "127.0.0.1:7411")
	w.during(t, func() { g.expect(t, "docker stop kvd; docker wait kvd", "kvd 0") })

	// The next container has the same volume, but another host name and another port.
	g.run(t, "docker rm kvd\n"+strings.Replace(start, ":7411:", ":9000:", 1))
	g.awaitNodes(t, "kvd")
	w.target = "127.0.0.1:9000"
	g.expect(t, "kvcli --timeout 2m --target 127.0.0.1:9000 get greeting -o raw", "hello")
	w.verify(t, w.keyspace)
}

// testCompose uses one published port at a time. The nodes advertise names that only containers can
// resolve.
func (g *guest) testCompose(t *testing.T) {
	g.buildImage(t)
	up := documented(t, "docker-compose")
	compose := strings.TrimSuffix(up, "up -d")
	defer g.run(t, "docker ps -aq | xargs -r docker rm -f")
	g.run(t, up)
	nodes := []string{"kvd_kvd1_1", "kvd_kvd2_1", "kvd_kvd3_1"}
	before := g.awaitNodes(t, nodes...)
	w := newWorkload(t, g, "127.0.0.1:7411")
	g.run(t, "kvcli --timeout 2m status | grep -i relay")
	w.target = "127.0.0.1:7421"
	w.during(t, func() {
		g.run(t, "docker kill "+nodes[0])
		w.progress(t)
	})

	// Docker assigns addresses in the order of the starts, so this order makes nodes swap them.
	first := (slices.Index(before, slices.Min(before)) + 1) % len(nodes)
	g.run(t, compose+"up --no-start --force-recreate\ndocker start "+strings.Join(slices.Concat(nodes[first:], nodes[:first]), " "))
	if slices.Equal(g.awaitNodes(t, nodes...), before) {
		g.fail(t, "the new containers have the old addresses %v", before)
	}
	w.target = "127.0.0.1:7431"
	w.verify(t, w.keyspace)
}

const (
	inService   = "systemd-run -qP --wait -p ProtectControlGroups=yes "
	inContainer = "docker run --rm --network none -v /mnt/probe:/probe --entrypoint /probe "
)

// checkLimits checks the cases that are the same in both cgroup versions.
func (g *guest) checkLimits(t *testing.T) {
	g.buildImage(t)
	g.expect(t, "./probe limits", "0 MiB, 1 CPUs")
	g.run(t, "systemctl set-property --runtime limited.slice MemoryMax=600M CPUQuota=70%")
	g.expect(t, inService+"--slice limited -p MemoryMax=1G /mnt/probe limits", "600 MiB, 0.7 CPUs")
	for _, namespace := range []string{"private", "host"} {
		g.expect(t, inContainer+"--memory 512m --cpus 0.8 --cgroupns "+namespace+" kvd:local limits", "512 MiB, 0.8 CPUs")
	}
}

func (g *guest) testCgroupV2(t *testing.T) {
	g.checkLimits(t)
	g.expect(t, inService+"-p MemoryHigh=700M /mnt/probe limits", "700 MiB, 1 CPUs")

	g.run(t, "systemctl start lxcfs")
	g.until(t, "test -e /var/lib/lxcfs/proc/meminfo")
	const lxcfs = inContainer + "-v /var/lib/lxcfs/proc/meminfo:/proc/meminfo "
	g.expect(t, lxcfs+"kvd:local limits", "0 MiB, 1 CPUs")
	g.expect(t, lxcfs+"--memory 512m kvd:local limits", "512 MiB, 1 CPUs")
	g.expect(t, lxcfs+"--cgroup-parent limited.slice kvd:local limits", "600 MiB, 1 CPUs")
}

func (g *guest) testCgroupV1(t *testing.T) {
	g.shutDown(t)
	g.boot(t, "systemd.unified_cgroup_hierarchy=0")
	g.run(t, "grep :memory: /proc/self/cgroup")
	g.checkLimits(t)
	// The container cannot see this parent, and only the memory controller reports inherited limits.
	g.expect(t, inContainer+"--cgroup-parent /limited.slice kvd:local limits", "600 MiB, 1 CPUs")
}
