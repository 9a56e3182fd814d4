# Sidekiq by Sentinel and with TLS. The worker appends each job's number to $JOB_LOG.
# With two arguments it enqueues jobs until the first file exists, and then writes their count to the second.
# With the argument `master` it prints the host that Sentinel names.
require "openssl"
require "sidekiq"

Sidekiq.logger.level = Logger::WARN
Redis.silence_deprecations = true
sentinels = ENV.fetch("SENTINELS").split.map { |address| %i[host port].zip(address.split(":")).to_h }
Sidekiq.redis = {
  url: "redis://mymaster", role: :master, sentinels: sentinels, password: ENV["REDIS_PASSWORD"],
  ssl: true, ssl_params: { ca_file: ENV.fetch("RINGCASK_TLS_CA") }, network_timeout: 10
}

class NumberedJob
  include Sidekiq::Job

  def perform(number)
    File.write(ENV.fetch("JOB_LOG"), "#{number}\n", mode: "a")
  end
end

return if Sidekiq.server?

if ARGV == ["master"]
  Sidekiq.redis { |redis| puts redis.ping && redis.connection[:host] }
  exit
end

count = 0
until File.exist?(ARGV[0])
  begin
    NumberedJob.perform_async(count)
    count += 1
  rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError, SocketError => error
    warn error.message
  end
  sleep 0.02
end
File.write(ARGV[1], count)
