# shellcheck shell=sh
# Runs Exim, which scripts/setup has unpacked, in a mount namespace of its own. $0 is a folder with mail.pem and mail.key.
# Port 25 has no TLS. Ports 465 and 587 need TLS and a login. Mails stay in the queue, in $0/spool/input.
set -eu
cd "$0"
mkdir -p spool
chown -R nobody spool mail.key

# Exim needs its user to exist, and that user may not be able to enter the lab's folder.
{ cat /etc/passwd; echo 'Debian-exim:x:65534:65534::/:/bin/false'; } >passwd
{ cat /etc/group; echo 'Debian-exim:x:65534:'; } >group
mount --bind group /etc/group
mount --bind passwd /etc/passwd
mount --bind . /mnt

cat >exim.conf <<'END'
primary_hostname = mail.test
exim_user = 65534
exim_group = 65534
keep_environment =
spool_directory = /mnt/spool
log_file_path = /mnt/spool/%slog
pid_file_path = /mnt/spool/pid
queue_only
disable_ipv6
# A client that greets with our own name would otherwise be looked up in DNS.
helo_lookup_domains =
daemon_smtp_ports = 25 : 465 : 587
tls_on_connect_ports = 465
tls_advertise_hosts = ${if ={$received_port}{25}{}{*}}
tls_certificate = /mnt/mail.pem
tls_privatekey = /mnt/mail.key
acl_smtp_rcpt = recipients

begin acl
recipients:
  deny   local_parts = gone
         message = no such mailbox
  accept condition = ${if ={$received_port}{25}}
  accept authenticated = *
         encrypted = *

begin authenticators
plain:
  driver = plaintext
  public_name = PLAIN
  server_condition = ${if eq{$auth2 $auth3}{swarm s3cret/pw}}
END
chmod 644 exim.conf
exec /usr/local/lib/swarmd-tests/exim4 -C /mnt/exim.conf -bdf
