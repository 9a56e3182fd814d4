# Sidekiq with a chain of jobs for each of its threads: a job enqueues the next until the time is over. See scripts/bench/tools.py.
require "json"
require "sidekiq"

PAYLOAD = "x" * 400

Redis.silence_deprecations = true
Sidekiq.logger = Sidekiq::Logger.new($stderr, level: Logger::ERROR)
# After a timeout the client would send a job again.
Sidekiq.redis = {network_timeout: 60}
$stdout.sync = true

module Chains
  @lock = Mutex.new
  @counts = Hash.new(0)
  @due_indexes = Hash.new(0)
  @ended = Queue.new

  class << self
    # Runs all chains for so long, and returns the report. Errors of earlier runs stay in it.
    def run(seconds)
      chain_count = Sidekiq.options[:concurrency]
      @counts[:operations] = 0
      begun_at = now
      @deadline = begun_at + seconds
      chain_count.times { |chain| Thread.new { enqueue(chain) } }
      chain_count.times { @ended.pop }
      @counts.merge(seconds: now - begun_at)
    end

    def perform(chain, index, payload)
      return count(:wrong) unless index == @due_indexes[chain] && payload == PAYLOAD
      count(:operations)
      now < @deadline ? enqueue(chain) : @ended.push(chain)
    end

    def failed(error)
      warn error.message if count(:failed) == 1
    end

    private

    def enqueue(chain)
      ChainedJob.perform_async(chain, @due_indexes[chain] += 1, PAYLOAD)
    rescue Redis::BaseError => error
      failed(error)
      @ended.push(chain)
    end

    def count(kind)
      @lock.synchronize { @counts[kind] += 1 }
    end

    def now
      Process.clock_gettime(Process::CLOCK_MONOTONIC)
    end
  end
end

class ChainedJob
  include Sidekiq::Job
  sidekiq_options queue: Sidekiq.options[:queues].first

  def perform(*args)
    Chains.perform(*args)
  end
end

Sidekiq.error_handlers << ->(error, _context) { Chains.failed(error) }

Sidekiq.on(:startup) do
  Thread.new do
    # This opens the connections.
    Chains.run(Float(ENV.fetch("WARM_UP_SECONDS", "0")))
    puts "ready"
    $stdin.gets
    puts Chains.run(Float(ENV.fetch("RUN_SECONDS"))).to_json
    $stdin.gets
  ensure
    # A shutdown would wait for each BRPOP to time out.
    warn $!.full_message if $!
    exit!($!.nil?)
  end
end
