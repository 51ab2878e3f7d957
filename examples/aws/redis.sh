#!/bin/sh
# User data for a machine with one of three small Redis servers, each in a zone of its own, on Debian.
# Run: aws ec2 run-instances --user-data file://examples/aws/redis.sh --private-ip-address 10.0.0.11 …
#
# The next one gets 10.0.1.11 in the next zone's subnet, the third 10.0.2.11. They are not replicas of each other, and a
# t4g.nano is large enough. Start a replacement with the same address; it may be empty, and votes again after one lease.
# The security group should let only the nodes in, on port 6379. The instance profile needs ssm:GetParameter.
set -eu

# Your values, as in node.sh.
region=eu-west-1
password_parameter=/leader/password
cluster=prod

# Automatic updates often hold one of apt's locks during the first boot. DPkg::Lock::Timeout waits only for dpkg's.
apt_get() {
    for _ in $(seq 60); do
        output=$(LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive apt-get -y "$@" 2>&1) && status=0 || status=$?
        printf '%s\n' "$output"
        case $status,$output in
        100,*'Could not get lock'*) sleep 5 ;;
        *) break ;;
        esac
    done
    return "$status"
}
apt_get update
apt_get install awscli redis-server

export AWS_DEFAULT_REGION="$region"
password=$(aws ssm get-parameter --name "$password_parameter" --with-decryption --query Parameter.Value --output text)
# Unlike the password, its hash needs no quoting in redis.conf.
hash=$(printf %s "$password" | sha256sum | cut -d ' ' -f 1)

cat >>/etc/redis/redis.conf <<END
bind *
maxmemory-policy noeviction
user default off resetpass
user agent on #$hash resetkeys ~leader:$cluster:* resetchannels &leader:$cluster:* -@all +evalsha +script|load +hget +hmget +hset +hdel +hgetall +hscan +hlen +hexists +del +info +time +publish +subscribe +ping +select +client|setname
END
systemctl enable redis-server
systemctl restart redis-server
