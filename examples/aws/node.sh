#!/bin/sh
# User data for the machines of an auto scaling group, on Debian: each node hands over before it is terminated.
# Run: aws ec2 create-launch-template --launch-template-data "{\"UserData\": \"$(base64 -w0 examples/aws/node.sh)\", …}"
#
# It uses the three Redis servers of redis.sh. A bucket has the package of leader, and an archive of the files for
# /etc/cron.d. The instance profile may read those, and the parameter /leader/password.
#
# The group shuts a machine down before it removes it, so the agent hands over at SIGTERM, and the others forget the
# node. Before a spot instance is interrupted, leader-spot does the same two minutes earlier, while jobs can still finish.
set -eu
export DEBIAN_FRONTEND=noninteractive AWS_DEFAULT_REGION=eu-west-1
apt-get update
apt-get install -y awscli cron curl
aws s3 cp s3://my-bucket/leader.deb /root/leader.deb
apt-get install -y /root/leader.deb

cat >/usr/local/sbin/leader-metadata <<'END'
#!/bin/sh
# Prints an instance metadata value; exits 22 if it does not exist.
set -eu
service=http://169.254.169.254/latest
token=$(curl -fsS -m 5 -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' "$service/api/token")
exec curl -fs -m 5 -H "X-aws-ec2-metadata-token: $token" "$service/meta-data/$1"
END

cat >/usr/local/sbin/leader-spot <<'END'
#!/bin/sh
# Waits for the two-minute spot interruption notice, and hands over.
set -eu
until notice=$(leader-metadata spot/instance-action); do
    sleep 5
done
echo "hands over: $notice"
# Guarded jobs get a minute to finish, and are then stopped. A step-down fails on a follower, and while no other
# node can lead.
until leader step-down --drain --timeout 60s || leader step-down || ! leader is-leader; do
    sleep 5
done
# Do not lead again for now. The pause expires, because a stopped instance may be started again.
leader pause --for 10m --reason "this spot instance is to be taken away"
END
chmod 755 /usr/local/sbin/leader-metadata /usr/local/sbin/leader-spot

cat >/etc/systemd/system/leader-spot.service <<'END'
[Unit]
Description=Hands leadership over before this spot instance is interrupted
After=leader.service
[Service]
ExecStart=/usr/local/sbin/leader-spot
Restart=on-failure
RestartSec=5
[Install]
WantedBy=multi-user.target
END

(
    umask 027
    aws ssm get-parameter --name /leader/password --with-decryption --query Parameter.Value --output text \
        >/etc/leader/password
    chgrp leader /etc/leader/password
)
name=$(leader-metadata instance-id)
cat >/etc/leader/leader.toml <<END
cluster = "prod"
[node]
name = "$name"
[quorum]
instances = ["redis://10.0.0.11:6379", "redis://10.0.1.11:6379", "redis://10.0.2.11:6379"]
lease = "10s"
username = "agent"
password_file = "/etc/leader/password"
END
leader config check

aws s3 cp s3://my-bucket/crontabs.tar.gz /root/crontabs.tar.gz
tar --extract --file /root/crontabs.tar.gz --directory /etc/cron.d --no-same-owner --no-overwrite-dir
# The files keep the archive's modification times, so a running cron may overlook them.
systemctl restart cron

systemctl daemon-reload
systemctl enable --now leader leader-spot
